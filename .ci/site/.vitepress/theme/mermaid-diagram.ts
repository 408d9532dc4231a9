import { useData } from 'vitepress'
import { defineComponent, h, onMounted, ref, watch } from 'vue'

let diagrams = 0

/** Draws a diagram in the browser, in the colors of the theme. Until then, it shows the diagram's source. */
export const MermaidDiagram = defineComponent(
  (props: { source: string }) => {
    const { isDark } = useData()
    const svg = ref<string>()
    async function draw(): Promise<void> {
      const { default: mermaid } = await import('mermaid')
      mermaid.initialize({ startOnLoad: false, theme: isDark.value ? 'dark' : 'neutral' })
      svg.value = (await mermaid.render(`diagram-${diagrams++}`, props.source)).svg
    }
    onMounted(() => watch(isDark, draw, { immediate: true }))
    return () =>
      svg.value === undefined
        ? h('pre', { class: 'diagram' }, props.source)
        : h('div', { class: 'diagram', innerHTML: svg.value })
  },
  { props: ['source'] },
)
