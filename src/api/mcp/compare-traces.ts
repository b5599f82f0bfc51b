/** How one trace differs from another, by operation: what took longer, what is only in one, and what failed in one. */
import { formatDuration } from '../../common/format.ts';
import type { AttributeValue, DecodedSpan } from '../../otlp/read-trace.ts';
import { computeDurationNs, hasFailed } from '../../otlp/span-outcome.ts';
import { formatValueAsJson } from '../../otlp/format-value.ts';
import { cut, operationOf, selfTimes, sumOf, textOf } from './outline.ts';

const linesMax = 25;
const valuesMax = 25;
const valueLengthMax = 100;

interface Totals {
  readonly calls: number;
  readonly errors: number;
  /** Of the spans themselves, without the time that their children ran. */
  readonly selfNs: bigint;
}
const nothing: Totals = { calls: 0, errors: 0, selfNs: 0n };

/** The operations with the largest differences come first. */
export function compareTraces(one: readonly DecodedSpan[], other: readonly DecodedSpan[]): string {
  const [first, second] = [totalsByOperation(one), totalsByOperation(other)];
  const lines = [...new Set([...first.keys(), ...second.keys()])]
    .map((operation) => {
      const [a, b] = [first.get(operation) ?? nothing, second.get(operation) ?? nothing];
      return { operation, a, b, moreNs: a.selfNs - b.selfNs };
    })
    .filter(({ a, b, moreNs }) => moreNs !== 0n || a.calls !== b.calls || a.errors !== b.errors)
    .toSorted((x, y) => Number(abs(y.moreNs) - abs(x.moreNs)));
  const failures = lines.filter(({ a, b }) => a.errors !== b.errors);
  const shown = [...new Set([...failures, ...lines])].slice(0, linesMax);
  return [
    `First: ${totalOf(one)}. Second: ${totalOf(other)}.`,
    lines.length === 0
      ? 'Both have the same calls, which took the same time.'
      : 'Own time, calls and failures of each operation, first / second:',
    ...shown.map(
      ({ operation, a, b, moreNs }) =>
        `- ${operation}: ${moreNs < 0n ? '' : '+'}${formatDuration(moreNs)} (${formatDuration(a.selfNs)} / ${formatDuration(b.selfNs)}), calls ${a.calls} / ${b.calls}, failed ${a.errors} / ${b.errors}`,
    ),
    ...(lines.length > shown.length ? [`… ${lines.length - shown.length} operations with smaller differences`] : []),
    ...differentValues(one, other),
  ].join('\n');
}

/** Attributes of operations that both traces have once. */
function differentValues(one: readonly DecodedSpan[], other: readonly DecodedSpan[]): string[] {
  const theirs = Map.groupBy(other, operationOf);
  const lines = [...Map.groupBy(one, operationOf)].flatMap(([operation, [a, ...more]]) => {
    const [b, ...others] = theirs.get(operation) ?? [];
    if (a === undefined || b === undefined || more.length + others.length > 0) return [];
    const [ours, its] = [a, b].map((span) => new Map(span.attributes));
    return [...new Set([...(ours?.keys() ?? []), ...(its?.keys() ?? [])])]
      .map((key) => [key, shownValue(ours?.get(key)), shownValue(its?.get(key))] as const)
      .filter(([, first, second]) => first !== second)
      .map(([key, first, second]) => `- ${operation}: ${textOf(key)} = ${first} / ${second}`);
  });
  if (lines.length === 0) return [];
  const left = lines.length > valuesMax ? [`… ${lines.length - valuesMax} more`] : [];
  return ['Attributes with different values, first / second:', ...lines.slice(0, valuesMax), ...left];
}

const shownValue = (value: AttributeValue | undefined): string =>
  value === undefined ? 'absent' : cut(formatValueAsJson(value), valueLengthMax);

const abs = (ns: bigint): bigint => (ns < 0n ? -ns : ns);

function totalsByOperation(spans: readonly DecodedSpan[]): Map<string, Totals> {
  const self = selfTimes(spans);
  return new Map(
    [...Map.groupBy(spans, operationOf)].map(([operation, alike]) => [
      operation,
      {
        calls: alike.length,
        errors: alike.filter(hasFailed).length,
        selfNs: sumOf(alike.map((span) => self.get(span) ?? 0n)),
      },
    ]),
  );
}

function totalOf(spans: readonly DecodedSpan[]): string {
  const longest = spans.map(computeDurationNs).reduce((most, ns) => (ns > most ? ns : most), 0n);
  return `${formatDuration(longest)}, ${spans.length} spans, ${spans.filter(hasFailed).length} failed`;
}
