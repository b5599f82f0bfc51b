/** The operations of a service, and all calls that it got. */
import { getJson } from '../../api.ts';
import type { Period } from '../../shared/period.ts';
import { askRates } from './ask-rates.ts';
import {
  type CallRates,
  callText,
  type Order,
  orders,
  type Rate,
  rateOf,
  type Rates,
  type Series,
  together,
  untilNow,
} from './rates.ts';

export interface ServiceRates {
  readonly rates: Rates;
  /** All calls that came in; of a service that gets none, all that it made. */
  readonly whole: Series;
  readonly isCalled: boolean;
}

export async function askService(name: string, period: Period, stop: AbortSignal): Promise<ServiceRates> {
  const path = `/api/v1/services/${encodeURIComponent(name)}/red`;
  const operations = await askRates(path, { ...period.getParameters(), by: 'call' }, stop);
  const { fromMs, stepMs, series } = operations;
  const steps = series[0]?.calls.length ?? 1;
  // The same steps, also if a minute ends between the two requests.
  const same = { from: `${fromMs}000000`, to: `${fromMs + steps * stepMs}000000`, step: stepMs };
  const service = await getJson<CallRates>(path, { ...same, by: 'service' }, stop);
  const [incoming] = service.series;
  const isCalled = incoming?.calls.some((count) => count > 0) === true;
  const all = isCalled ? incoming : together(name, series);
  const { series: shown, ...rates } = untilNow({ ...operations, series: [all, ...series] }, Date.now());
  const [whole = all, ...others] = shown;
  return { rates: { ...rates, series: others }, whole, isCalled };
}

const groups: readonly { readonly words: string; readonly has: (kind: string) => boolean }[] = [
  { words: 'Calls that came in', has: (kind) => kind === 'server' || kind === 'consumer' },
  { words: 'Calls to others', has: (kind) => kind === 'client' || kind === 'producer' },
  { words: 'Steps inside', has: () => true },
];

export interface OperationRow {
  readonly rate: Rate;
  /** Of the group that begins with this row. */
  readonly heading: string | null;
}

/** In groups, and sorted in each of them. `ms`: see `rateOf`. */
export function operationRows(
  rates: Rates,
  ms: number,
  { find, order }: { readonly find: string; readonly order: Order },
): OperationRow[] {
  const wanted = find.toLowerCase();
  const found = rates.series
    .filter((series) => callText(series).toLowerCase().includes(wanted))
    .map((series) => rateOf(series, ms))
    .toSorted(orders[order]);
  const groupOf = ({ kind = '' }: Rate) => groups.find(({ has }) => has(kind));
  return groups.flatMap((group) =>
    found
      .filter((rate) => groupOf(rate) === group)
      .map((rate, index) => ({ rate, heading: index === 0 ? group.words : null })),
  );
}

/** What an address says of the chosen row. */
export interface ChosenOperation {
  readonly op?: string | undefined;
  readonly kind?: string | undefined;
  readonly callee?: string | undefined;
}

/** The first row that the address can mean; -1: there is none. */
export const chosenRow = (rows: readonly OperationRow[], { op, kind, callee }: ChosenOperation): number =>
  rows.findIndex(
    ({ rate }) =>
      rate.name === op &&
      (kind === undefined || rate.kind === kind) &&
      (callee === undefined || (rate.to ?? '') === callee),
  );

/** Chooses a row, with no more than it takes; null: none. */
export function choiceOf(
  rows: readonly OperationRow[],
  row: number,
): Readonly<Record<keyof ChosenOperation, string | null>> {
  const { name: op, kind, to: callee = '' } = rows[row]?.rate ?? {};
  if (op === undefined) return { op: null, kind: null, callee: null };
  const isFirst = chosenRow(rows, { op }) === row;
  const isFirstOfKind = chosenRow(rows, { op, kind }) === row;
  return { op, kind: isFirst ? null : (kind ?? null), callee: isFirst || isFirstOfKind ? null : callee };
}
