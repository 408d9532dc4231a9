import { useContext } from 'preact/hooks'
import { useApi } from '../api-client.ts'
import { Events } from '../overview/events.tsx'
import { Figures } from '../overview/figures.tsx'
import { Findings } from '../overview/findings.tsx'
import { MapView } from '../overview/map.tsx'
import { SendEvent } from '../overview/send-event.tsx'
import { Verdict } from '../overview/verdict.tsx'
import { ErrorAlert, useAbout } from '../parts.tsx'
import { StatusContext } from '../status.ts'

/** Reading the deployment takes several requests for each consumer, and Lambda's API allows only a few a second. */
const FINDINGS_PACE = { every: 300_000, minGap: 60_000 }

export function OverviewScreen() {
  const { isDev } = useAbout()
  const { status } = useContext(StatusContext)
  const { data: map, error, again: readMap } = useApi('map', { every: isDev ? 2000 : undefined })
  const findings = useApi('findings', FINDINGS_PACE)
  const checkAgain = (): Promise<unknown> => Promise.all([findings.again(), error.value !== undefined && readMap()])
  const types = map.value?.consumers.flatMap(({ handlers }) => handlers.flatMap(({ takes }) => takes))

  return (
    <>
      <Verdict findings={findings.data.value} hasUnreadParts={(findings.error.value ?? error.value) !== undefined} />
      {status && <Figures status={status} />}
      {/* For a deployed system, show the event search above the map. The map can be long, and the search takes only
          one line until it is used. */}
      {!isDev && <Events />}
      <div class="columns">
        <section>
          <h2>Map</h2>
          <ErrorAlert text={error.value} />
          {map.value && <MapView map={map.value} />}
        </section>
        {isDev ? <SendEvent types={[...new Set(types)]} /> : <Findings {...findings} checkAgain={checkAgain} />}
      </div>
      {isDev && <Events />}
    </>
  )
}
