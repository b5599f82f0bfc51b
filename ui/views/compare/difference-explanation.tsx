/**
 * Explains a comparison: what distinguishes the slower or failed trace, and how the attributes of the root spans
 * differ.
 */
import { formatUrl } from '../../router.ts';
import { getErrorMessage, getJson, logOnly } from '../../api.ts';
import { pluralize } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import type { AnalyzedTrace } from '../../trace/worker-protocol.ts';
import type { SpanDataSource } from '../../trace/trace-state.ts';
import { getSurroundingHourParameters, getRootOperation } from '../../trace/same-operation.ts';
import { getServiceName } from '../../trace/trace.ts';
import { isRootMissing, getTraceDurationNs } from '../../trace/trace-summary.ts';
import { type Differences, fetchUntilConclusive } from '../traces/differences.ts';
import { type AttributeDiff, diffAttributes, type OutlierReason, findReasons } from './reasons.ts';

/** A loaded trace, with access to its span data. */
interface TraceHandle {
  readonly loaded: AnalyzedTrace;
  readonly reader: Pick<SpanDataSource, 'getDetails' | 'find'>;
}

interface DifferenceExplanationProps {
  readonly ids: readonly [a: string, b: string];
  readonly a: TraceHandle;
  readonly b: TraceHandle;
}

export function DifferenceExplanation({ ids, a, b }: DifferenceExplanationProps) {
  const [hasFailedA, hasFailedB] = [a, b].map(({ loaded }) => loaded.failure?.isRootFailure === true);
  const isFailureComparison = hasFailedA !== hasFailedB;
  const isOutlierA = isFailureComparison
    ? hasFailedA === true
    : getTraceDurationNs(a.loaded.trace) >= getTraceDurationNs(b.loaded.trace);
  const [outlier, otherTrace] = isOutlierA ? [a, b] : [b, a];
  const requestKey = ids.join(' ');
  const {
    value: reasonSet,
    error,
    retry,
  } = useRequest(`reasons ${requestKey}`, (signal) =>
    fetchReasons(outlier, otherTrace, { isFailureComparison, signal }),
  );
  const { value: attributeDiffs } = useRequest(`attributes ${requestKey}`, async () => {
    const [detailsA, detailsB] = await Promise.all(
      [a, b].map(({ loaded, reader }) => reader.getDetails(loaded.path.root)),
    );
    return detailsA === undefined || detailsB === undefined ? [] : diffAttributes(detailsA, detailsB);
  });
  return (
    <>
      {error === null ? null : (
        <p class="quiet" role="alert">
          Similar traces could not be compared: {getErrorMessage(error)} <button onClick={retry}>Retry</button>
        </p>
      )}
      {reasonSet?.reasons.map((reason) => (
        <ReasonLine
          key={reason.condition}
          reason={reason}
          names={isOutlierA ? ['A', 'B'] : ['B', 'A']}
          totals={reasonSet}
          category={isFailureComparison ? 'failed' : 'slow'}
        />
      ))}
      {attributeDiffs === null || attributeDiffs.length === 0 ? null : <AttributeDiffTable diffs={attributeDiffs} />}
    </>
  );
}

interface ReasonSet {
  readonly reasons: readonly OutlierReason[];
  /** Number of slow or failed traces, and number of other traces that they were compared with. */
  readonly groupTotal: number;
  readonly baselineTotal: number;
}

async function fetchReasons(
  outlier: TraceHandle,
  otherTrace: TraceHandle,
  { isFailureComparison, signal }: { readonly isFailureComparison: boolean; readonly signal: AbortSignal },
): Promise<ReasonSet | null> {
  const { trace, path } = outlier.loaded;
  if (isRootMissing(trace)) return null;
  const parameters = {
    ...getSurroundingHourParameters(getRootOperation(trace, path.root)),
    [isFailureComparison ? 'failed' : 'slow']: 'true',
    ...logOnly,
  };
  const response = await fetchUntilConclusive(() =>
    getJson<Differences>('/api/v1/traces/differences', parameters, signal),
  );
  const reasons = await findReasons(response, createAttributeLookup(outlier), createAttributeLookup(otherTrace));
  return { reasons, groupTotal: response.inside, baselineTotal: response.outside };
}

const createAttributeLookup =
  ({ loaded: { trace }, reader }: TraceHandle) =>
  async (attribute: string): Promise<ReadonlySet<string>> => {
    const services = new Set<string>();
    for (const [span, isMatch] of (await reader.find(attribute)).entries())
      if (isMatch === 1) services.add(getServiceName(trace, span));
    return services;
  };

interface ReasonLineProps {
  readonly reason: OutlierReason;
  readonly names: readonly [outlier: string, other: string];
  readonly totals: ReasonSet;
  /** The group of traces that the outlier belongs to. */
  readonly category: 'failed' | 'slow';
}

function ReasonLine({
  reason: { condition, query, groupCount, baselineCount, service },
  names,
  totals,
  category,
}: ReasonLineProps) {
  return (
    <p class="sentence">
      {names[0]} has{' '}
      <a href={formatUrl({ path: '/ui/', parameters: { q: query } })} title="Search for traces with this attribute">
        <code>{condition}</code>
      </a>
      {service === null ? null : (
        <>
          {' '}
          in <bdi>{service}</bdi>
        </>
      )}
      , but {names[1]} does not. It appears in {groupCount} of {totals.groupTotal} {category} traces of this operation,
      compared with {baselineCount} of {totals.baselineTotal} others.
    </p>
  );
}

function AttributeDiffTable({ diffs }: { readonly diffs: readonly AttributeDiff[] }) {
  const renderCell = (text: string | null) => (
    <td>{text === null ? <i class="quiet">not set</i> : <bdi>{text}</bdi>}</td>
  );
  return (
    <details class="card flush differing">
      <summary>{pluralize(diffs.length, 'root span attribute differs', 'root span attributes differ')}</summary>
      <table class="table">
        <thead>
          <tr>
            <th>Attribute</th>
            <th>Trace A</th>
            <th>Trace B</th>
          </tr>
        </thead>
        <tbody>
          {diffs.map(({ key, a, b }) => (
            <tr key={key}>
              <th scope="row">
                <bdi>{key}</bdi>
              </th>
              {renderCell(a)}
              {renderCell(b)}
            </tr>
          ))}
        </tbody>
      </table>
    </details>
  );
}
