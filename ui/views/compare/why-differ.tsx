/** Below the difference in time: what sets the trace apart that took longer, or failed, and what else the first spans say. */
import { formatUrl } from '../../router.ts';
import { getJson } from '../../api.ts';
import { pluralize } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import type { LoadedTrace } from '../../trace/worker-protocol.ts';
import type { SpanDataSource } from '../../trace/trace-state.ts';
import { getSurroundingHourParameters, getRootOperation } from '../../trace/same-operation.ts';
import { getServiceName } from '../../trace/trace.ts';
import { isRootMissing, getTraceDurationNs } from '../../trace/trace-summary.ts';
import { type Differences, enoughOf } from '../traces/differences.ts';
import { type Differing, differingAttributes, type Reason, reasonsFor } from './reasons.ts';

/** A trace whose spans can be asked for. */
interface Readable {
  readonly opened: LoadedTrace;
  readonly reader: Pick<SpanDataSource, 'details' | 'find'>;
}

interface WhyProps {
  readonly ids: readonly [a: string, b: string];
  readonly a: Readable;
  readonly b: Readable;
}

export function WhyDiffer({ ids, a, b }: WhyProps) {
  const [failedA, failedB] = [a, b].map(({ opened }) => opened.failure?.isRootFailure === true);
  const isFailure = failedA !== failedB;
  const isA = isFailure ? failedA === true : getTraceDurationNs(a.opened.trace) >= getTraceDurationNs(b.opened.trace);
  const [its, other] = isA ? [a, b] : [b, a];
  const key = ids.join(' ');
  const { value: reasons } = useRequest(`reasons ${key}`, (stop) => reasonsOf(its, other, { isFailure, stop }));
  const { value: differing } = useRequest(`attributes ${key}`, async () => {
    const [ofA, ofB] = await Promise.all([a, b].map(({ opened, reader }) => reader.details(opened.path.root)));
    return ofA === undefined || ofB === undefined ? [] : differingAttributes(ofA, ofB);
  });
  return (
    <>
      {reasons?.found.map((reason) => (
        <ReasonLine
          key={reason.condition}
          reason={reason}
          names={isA ? ['A', 'B'] : ['B', 'A']}
          of={reasons}
          such={isFailure ? 'failed' : 'slowest'}
        />
      ))}
      {differing === null || differing.length === 0 ? null : <Attributes all={differing} />}
    </>
  );
}

interface Reasons {
  readonly found: readonly Reason[];
  /** How many traces were compared. */
  readonly inside: number;
  readonly outside: number;
}

async function reasonsOf(
  its: Readable,
  other: Readable,
  { isFailure, stop }: { readonly isFailure: boolean; readonly stop: AbortSignal },
): Promise<Reasons | null> {
  const { trace, path } = its.opened;
  if (isRootMissing(trace)) return null;
  const parameters = {
    ...getSurroundingHourParameters(getRootOperation(trace, path.root)),
    [isFailure ? 'failed' : 'slow']: 'true',
  };
  const answer = await enoughOf(() => getJson<Differences>('/api/v1/traces/differences', parameters, stop));
  const found = await reasonsFor(answer, havingIn(its), havingIn(other));
  return { found, inside: answer.inside, outside: answer.outside };
}

const havingIn =
  ({ opened: { trace }, reader }: Readable) =>
  async (attribute: string): Promise<ReadonlySet<string>> => {
    const services = new Set<string>();
    for (const [span, isMatch] of (await reader.find(attribute)).entries())
      if (isMatch === 1) services.add(getServiceName(trace, span));
    return services;
  };

interface ReasonLineProps {
  readonly reason: Reason;
  readonly names: readonly [its: string, other: string];
  readonly of: Reasons;
  /** What these traces and this one have in common. */
  readonly such: 'failed' | 'slowest';
}

function ReasonLine({ reason: { condition, query, inside, outside, service }, names, of, such }: ReasonLineProps) {
  return (
    <p class="sentence">
      {names[0]} has{' '}
      <a href={formatUrl({ path: '/ui/', parameters: { q: query } })} title="Search for such traces">
        <code>{condition}</code>
      </a>
      {service === null ? null : (
        <>
          {' '}
          in <bdi>{service}</bdi>
        </>
      )}
      , {names[1]} has not. Of the {such} traces of this operation, {inside} of {of.inside} have it; of others,{' '}
      {outside} of {of.outside}.
    </p>
  );
}

function Attributes({ all }: { readonly all: readonly Differing[] }) {
  const value = (text: string | null) => <td>{text === null ? <i class="quiet">none</i> : <bdi>{text}</bdi>}</td>;
  return (
    <details class="differing">
      <summary>
        {pluralize(all.length, 'attribute')} of the first span differ{all.length === 1 ? 's' : ''}
      </summary>
      <table>
        <thead>
          <tr>
            <th>Attribute</th>
            <th>A</th>
            <th>B</th>
          </tr>
        </thead>
        <tbody>
          {all.map(({ key, a, b }) => (
            <tr key={key}>
              <th scope="row">
                <bdi>{key}</bdi>
              </th>
              {value(a)}
              {value(b)}
            </tr>
          ))}
        </tbody>
      </table>
    </details>
  );
}
