/** Describes how two traces differ, per operation: in self time, number of calls, failures and attribute values. */
import { formatDuration, pluralize } from '../../common/format.ts';
import { isPlaceholder } from '../../otlp/logs/placeholder.ts';
import type { AttributeValue, DecodedSpan } from '../../otlp/read-trace.ts';
import { computeDurationNs, hasFailed } from '../../otlp/span-outcome.ts';
import { formatValueAsJson } from '../../otlp/format-value.ts';
import {
  truncateWithLength,
  formatList,
  formatOperation,
  computeSelfTimes,
  sumBigInts,
  toSingleLine,
} from './outline.ts';

const maxOperations = 25;
const maxAttributeDiffs = 25;
const maxValueLength = 100;

interface OperationTotals {
  readonly calls: number;
  readonly errors: number;
  /** Self time: the spans' duration minus the time during which a child was running. */
  readonly selfNs: bigint;
}
const zeroTotals: OperationTotals = { calls: 0, errors: 0, selfNs: 0n };

/** Lists operations with different failure counts first, then those with the largest difference in self time. */
export function formatTraceDiff(firstTrace: readonly DecodedSpan[], secondTrace: readonly DecodedSpan[]): string {
  const firstSpans = firstTrace.filter((span) => !isPlaceholder(span));
  const secondSpans = secondTrace.filter((span) => !isPlaceholder(span));
  const [firstTotals, secondTotals] = [sumByOperation(firstSpans), sumByOperation(secondSpans)];
  const differences = [...new Set([...firstTotals.keys(), ...secondTotals.keys()])]
    .map((operation) => {
      const [a, b] = [firstTotals.get(operation) ?? zeroTotals, secondTotals.get(operation) ?? zeroTotals];
      return { operation, a, b, deltaNs: a.selfNs - b.selfNs };
    })
    .filter(({ a, b, deltaNs }) => deltaNs !== 0n || a.calls !== b.calls || a.errors !== b.errors)
    .toSorted((x, y) => Number(abs(y.deltaNs) - abs(x.deltaNs)));
  const failureDifferences = differences.filter(({ a, b }) => a.errors !== b.errors);
  const listedDifferences = [...new Set([...failureDifferences, ...differences])].slice(0, maxOperations);
  return [
    `First: ${formatTotals(firstSpans)}. Second: ${formatTotals(secondSpans)}.`,
    differences.length === 0
      ? 'Both traces have the same calls and durations.'
      : 'Self time, calls and failures by operation, first / second:',
    ...listedDifferences.map(
      ({ operation, a, b, deltaNs }) =>
        `- ${operation}: ${deltaNs < 0n ? '' : '+'}${formatDuration(deltaNs)} (${formatDuration(a.selfNs)} / ${formatDuration(b.selfNs)}), calls ${a.calls} / ${b.calls}, failed ${a.errors} / ${b.errors}`,
    ),
    ...(differences.length > listedDifferences.length
      ? [`… ${pluralize(differences.length - listedDifferences.length, 'more operation')} with smaller differences`]
      : []),
    ...formatAttributeDiffs(firstSpans, secondSpans),
  ].join('\n');
}

/** Lists the differing attributes of operations that occur exactly once in each trace. */
function formatAttributeDiffs(firstSpans: readonly DecodedSpan[], secondSpans: readonly DecodedSpan[]): string[] {
  const secondByOperation = Map.groupBy(secondSpans, formatOperation);
  const lines = [...Map.groupBy(firstSpans, formatOperation)].flatMap(([operation, [a, ...firstRest]]) => {
    const [b, ...secondRest] = secondByOperation.get(operation) ?? [];
    if (a === undefined || b === undefined || firstRest.length + secondRest.length > 0) return [];
    const [firstAttributes, secondAttributes] = [new Map(a.attributes), new Map(b.attributes)];
    return [...new Set([...firstAttributes.keys(), ...secondAttributes.keys()])].flatMap((key) => {
      const first = formatOptionalValue(firstAttributes.get(key));
      const second = formatOptionalValue(secondAttributes.get(key));
      return first === second ? [] : [`- ${operation}: ${toSingleLine(key)} = ${formatValueDiff(first, second)}`];
    });
  });
  if (lines.length === 0) return [];
  return [formatList('Attributes with different values, first / second:', lines, maxAttributeDiffs)];
}

const formatOptionalValue = (value: AttributeValue | undefined): string =>
  value === undefined ? 'absent' : formatValueAsJson(value);

/** Shortens two different values. Skips most of their common prefix if truncation would hide the difference. */
function formatValueDiff(first: string, second: string): string {
  let commonLength = 0;
  while (commonLength < first.length && first[commonLength] === second[commonLength]) commonLength += 1;
  const formatExcerpt = (text: string): string => {
    if (commonLength < maxValueLength) return truncateWithLength(text, maxValueLength);
    const end = commonLength + maxValueLength / 2;
    return `…${text.slice(end - maxValueLength, end)}${end < text.length ? '…' : ''} (${text.length} characters)`;
  };
  return `${formatExcerpt(first)} / ${formatExcerpt(second)}`;
}

const abs = (ns: bigint): bigint => (ns < 0n ? -ns : ns);

function sumByOperation(spans: readonly DecodedSpan[]): Map<string, OperationTotals> {
  const selfTimesNs = computeSelfTimes(spans);
  return new Map(
    [...Map.groupBy(spans, formatOperation)].map(([operation, group]) => [
      operation,
      {
        calls: group.length,
        errors: group.filter(hasFailed).length,
        selfNs: sumBigInts(group.map((span) => selfTimesNs.get(span) ?? 0n)),
      },
    ]),
  );
}

function formatTotals(spans: readonly DecodedSpan[]): string {
  const longestNs = spans.map(computeDurationNs).reduce((maxNs, ns) => (ns > maxNs ? ns : maxNs), 0n);
  return `${formatDuration(longestNs)}, ${pluralize(spans.length, 'span')}, ${spans.filter(hasFailed).length} failed`;
}
