import { sentenceOf } from '../../../ops/doctor/deployment.ts'
import { Bounded } from '../folds.tsx'
import { Failure, State } from '../parts.tsx'
import { useAnswer } from '../server.ts'

/** Shows the misconfigurations that `doctor` has found in the deployed resources. */
export function Findings() {
  const { data, error } = useAnswer('findings')
  const findings = data.value?.findings
  if (findings === undefined && error.value === undefined) return null
  return (
    <section>
      <h2>Deployment</h2>
      <Failure text={error.value} />
      {findings?.length === 0 && <p>No problems found in the configuration. The status above shows the events.</p>}
      <Bounded items={findings ?? []} noun="findings" isUrgent={({ severity }) => severity === 'error'}>
        {(shown) =>
          shown.map(({ severity, resource, wrong, effect, property, ...fix }) => (
            <details key={`${resource} ${wrong}`}>
              <summary>
                <State name={severity} /> {resource} {wrong}
              </summary>
              <p>{effect}</p>
              <p>
                {fix.ownFunction ? 'Setting' : 'In CDK'}: <code>{property}</code>
              </p>
              <p>
                Fix: {sentenceOf(fix)} {fix.shell !== undefined && <code>{fix.shell}</code>}
              </p>
            </details>
          ))
        }
      </Bounded>
    </section>
  )
}
