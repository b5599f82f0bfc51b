/** The search for the traces behind a number or a part of a chart. */
import { formatUrl } from '../../router.ts';
import { quote, formatQueryValue } from '../../search-box/query-syntax.ts';
import type { DurationRange, Histogram } from '../../charts/heatmap-grid.ts';
import type { Range } from '../../charts/range.ts';
import { toNs } from '../../format.ts';

export interface Behind {
  readonly service: string;
  /** Whether calls come in at all. */
  readonly isCalled: boolean;
  /** null: all calls that came in. */
  readonly operation: { readonly name: string; readonly kind: string; readonly to?: string } | null;
  readonly isFailed?: boolean;
}

/** In bytes. Nodes count by the beginnings of longer names. */
const wholeNameMax = 124;

const operationText = (name: string): string =>
  new TextEncoder().encode(name).length > wholeNameMax ? `${quote(name)}*` : formatQueryValue(name);

const incoming = '(kind:server or kind:consumer or root)';
const kinds = ['server', 'client', 'producer', 'consumer', 'internal'];

/** `isExact`: other spans of the service do not count, although they are in traces with it. */
export function queryFor({ service, isCalled, operation, isFailed = false }: Behind, isExact = isFailed): string {
  return [
    `service:${formatQueryValue(service)}`,
    ...(operation === null && isCalled && isExact ? [incoming] : []),
    ...(operation === null ? [] : [`operation:${operationText(operation.name)}`]),
    ...(operation !== null && kinds.includes(operation.kind) ? [`kind:${operation.kind}`] : []),
    ...(operation?.to === undefined || operation.to === '' ? [] : [`to:${formatQueryValue(operation.to)}`]),
    ...(isFailed ? ['error'] : []),
  ].join(' ');
}

/** To the traces of some steps of the time. */
export function tracesBetween(
  behind: Behind,
  counted: Pick<Histogram, 'fromMs' | 'stepMs'>,
  steps: Range,
  durations: DurationRange = { over: null, upTo: null },
): string {
  const { over, upTo } = durations;
  const isExact = behind.isFailed === true || over !== null || upTo !== null;
  return formatUrl({
    path: '/ui/',
    parameters: {
      q: queryFor(behind, isExact),
      from: toNs(counted.fromMs + steps.from * counted.stepMs),
      to: toNs(counted.fromMs + steps.to * counted.stepMs),
      ...(over === null ? {} : { over: String(over) }),
      ...(upTo === null ? {} : { upTo: String(upTo) }),
    },
  });
}
