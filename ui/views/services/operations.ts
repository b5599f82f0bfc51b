/** Call rates for a service as a whole and for each of its operations. */
import { getLongJson, type QueryControl } from '../../long-query.ts';
import { toNs } from '../../format.ts';
import type { ViewPeriod } from '../../shared/period.ts';
import { fetchRates, serviceRatesPath } from './fetch-rates.ts';
import {
  type CallRates,
  formatOperationLabel,
  type SeriesOrder,
  seriesComparators,
  type SeriesSummary,
  summarizeSeries,
  sumValues,
  type TrimmedRates,
  type RateSeries,
  mergeSeries,
  trimRates,
} from './rates.ts';
import { getServerTimeMs } from '../../server-clock.ts';

export interface ServiceRates {
  readonly rates: TrimmedRates;
  /** All incoming calls or, for a service that receives none, all of its spans. */
  readonly overall: RateSeries;
  /** Whether the service receives any calls. */
  readonly isCalled: boolean;
}

export async function fetchServiceRates(
  name: string,
  period: ViewPeriod,
  control: QueryControl,
  onPartial?: (rates: ServiceRates) => void,
): Promise<ServiceRates> {
  const showOperations = (partial: CallRates): void => {
    const incomingSeries = mergeSeries(
      name,
      partial.series.filter(({ kind = '' }) => isIncomingKind(kind)),
    );
    // Averaged over the whole period, the rates are lower bounds.
    onPartial?.(averageFrom(buildServiceRates(name, period, partial, incomingSeries), partial.fromMs));
  };
  const operationRates = await fetchRates(
    serviceRatesPath,
    { ...period.getParameters(), service: name, by: 'call' },
    control,
    showOperations,
  );
  const { fromMs, stepMs, series } = operationRates;
  const stepCount = series[0]?.calls.length ?? 1;
  // Pin the steps of a relative period, in case a minute boundary passes between the two requests.
  const stepParameters =
    period.last === null
      ? operationRates.parameters
      : { from: toNs(fromMs), to: toNs(fromMs + stepCount * stepMs), step: stepMs };
  const serviceRates = await getLongJson<CallRates>(
    serviceRatesPath,
    { ...stepParameters, service: name, by: 'service' },
    control,
  );
  const result = buildServiceRates(name, period, operationRates, serviceRates.series[0]);
  const isNarrowed = operationRates.parameters['from'] !== period.getParameters()['from'];
  const isCalledFromStart = !isNarrowed && (serviceRates.series[0]?.calls[0] ?? 0) > 0;
  if (!result.isCalled || isCalledFromStart) return result;
  // The list of services and the map average over the time since the first call to any service.
  const allRates = await fetchRates('/api/v1/services', period.getParameters(), control);
  return averageFrom(result, trimRates(allRates, getServerTimeMs(), period).firstMs ?? result.rates.firstMs);
}

const averageFrom = (result: ServiceRates, firstMs: number | null): ServiceRates => ({
  ...result,
  rates: { ...result.rates, firstMs },
});

function buildServiceRates(
  name: string,
  period: ViewPeriod,
  operationRates: CallRates,
  incomingSeries: RateSeries | undefined,
): ServiceRates {
  const { series } = operationRates;
  const isCalled = incomingSeries?.calls.some((count) => count > 0) === true;
  const combinedSeries = isCalled ? incomingSeries : mergeSeries(name, series);
  const { series: trimmedSeries, ...rates } = trimRates(
    { ...operationRates, series: [combinedSeries, ...series] },
    getServerTimeMs(),
    period,
  );
  const [overall = combinedSeries, ...operationSeries] = trimmedSeries;
  return { rates: { ...rates, series: operationSeries }, overall, isCalled };
}

const isIncomingKind = (kind: string): boolean => kind === 'server' || kind === 'consumer';

/** Spans that arrive between the two requests of `fetchServiceRates` cause smaller differences. */
const minUnlistedFraction = 0.01;

/** Counts the calls that are in the total but in no row under "Incoming calls", such as internal root spans. */
export function countUnlistedCalls({ rates, overall, isCalled }: ServiceRates): number {
  const total = sumValues(overall.calls);
  const listed = sumValues(rates.series.flatMap(({ kind = '', calls }) => (isIncomingKind(kind) ? calls : [])));
  return isCalled && total - listed >= minUnlistedFraction * total ? total - listed : 0;
}

const sections: readonly { readonly heading: string; readonly includesKind: (kind: string) => boolean }[] = [
  { heading: 'Incoming calls', includesKind: isIncomingKind },
  { heading: 'Outgoing calls', includesKind: (kind) => kind === 'client' || kind === 'producer' },
  { heading: 'Internal spans', includesKind: () => true },
];

export interface OperationRow {
  readonly summary: SeriesSummary;
  /** Set on the first row of each section. */
  readonly heading: string | null;
}

/**
 * Returns the rows grouped by section, and sorted within each section. `periodMs` is the time over which the calls
 * arrived.
 */
export function buildOperationRows(
  rates: TrimmedRates,
  periodMs: number,
  { find: searchText, order }: { readonly find: string; readonly order: SeriesOrder },
): OperationRow[] {
  const term = searchText.toLowerCase();
  const matchingSummaries = rates.series
    .filter((series) => formatOperationLabel(series).toLowerCase().includes(term))
    .map((series) => summarizeSeries(series, periodMs))
    .toSorted(seriesComparators[order]);
  const getSection = ({ kind = '' }: SeriesSummary) => sections.find(({ includesKind }) => includesKind(kind));
  return sections.flatMap((section) =>
    matchingSummaries
      .filter((summary) => getSection(summary) === section)
      .map((summary, index) => ({ summary, heading: index === 0 ? section.heading : null })),
  );
}

/** The URL parameters that identify the selected row: its operation name, span kind and called address. */
export interface OperationParameters {
  readonly op?: string | undefined;
  readonly kind?: string | undefined;
  readonly callee?: string | undefined;
}

/** Returns the first row that matches the parameters, or -1. */
export const findSelectedRow = (rows: readonly OperationRow[], { op, kind, callee }: OperationParameters): number =>
  rows.findIndex(
    ({ summary }) =>
      summary.name === op &&
      (kind === undefined || summary.kind === kind) &&
      (callee === undefined || (summary.to ?? '') === callee),
  );

/** Returns the fewest URL parameters that identify the row. Null values clear a parameter. */
export function toOperationParameters(
  rows: readonly OperationRow[],
  row: number,
): Readonly<Record<keyof OperationParameters, string | null>> {
  const { name: op, kind, to: callee = '' } = rows[row]?.summary ?? {};
  if (op === undefined) return { op: null, kind: null, callee: null };
  const isFirst = findSelectedRow(rows, { op }) === row;
  const isFirstOfKind = findSelectedRow(rows, { op, kind }) === row;
  return { op, kind: isFirst ? null : (kind ?? null), callee: isFirst || isFirstOfKind ? null : callee };
}
