import { fixTextOf } from '../../../ops/doctor/deployment.ts'
import type { ApiResponses } from '../../views/api.ts'
import type { ApiState } from '../api-client.ts'
import { TruncatedList } from '../collapsible.tsx'
import { ActionButton, ErrorAlert, StateLabel } from '../parts.tsx'

type FindingsProps = ApiState<ApiResponses['findings']> & { readonly checkAgain: () => Promise<unknown> }

/** Shows the misconfigurations that `doctor` has found in the deployed resources. */
export function Findings({ data, error, checkAgain }: FindingsProps) {
  const findings = data.value?.findings
  if (findings === undefined && error.value === undefined) return null

  return (
    <section>
      <h2>Deployment</h2>
      <ErrorAlert text={error.value} />
      {findings?.length === 0 && <p>No problems found in the configuration. The status above shows the events.</p>}
      <TruncatedList items={findings ?? []} noun="findings" isUrgent={({ severity }) => severity === 'error'}>
        {(shown) =>
          shown.map(({ severity, resource, wrong, effect, property, ...fix }) => (
            <details key={`${resource} ${wrong}`}>
              <summary>
                <StateLabel name={severity} /> {resource} {wrong}
              </summary>
              <p>{effect}</p>
              <p>
                {fix.ownFunction ? 'Setting' : 'In CDK'}: <code>{property}</code>
              </p>
              <p>
                Fix: {fixTextOf(fix)} {fix.shell !== undefined && <code>{fix.shell}</code>}
              </p>
            </details>
          ))
        }
      </TruncatedList>
      <p>
        <ActionButton run={checkAgain}>Check again</ActionButton>
      </p>
    </section>
  )
}
