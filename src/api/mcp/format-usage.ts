/** Formats the usage of AI agents (calls, tokens and cost) for tool output. */
import { formatDollars, formatDuration, pluralize } from '../../common/format.ts';
import type { ModelUsage } from '../../common/api-types.ts';
import type { TokenCounts } from '../../otlp/agents/call.ts';
import type { UsageKey } from '../../query/agents/agent-usage.ts';
import { mergeUsage } from '../../query/agents/usage-accumulator.ts';
import { quoteName } from './outline.ts';

/** Returns one line per value of `groupKey`. Tools are sorted by failures, and other values by their total tokens. */
export function formatUsageLines(usage: readonly ModelUsage[], groupKey: UsageKey): string[] {
  const mergedEntries = [...Map.groupBy(usage, ({ value }) => value).values()].map(([first, ...rest]) =>
    rest.reduce(mergeUsage, first as ModelUsage),
  );
  const getSortKey = ({ errors, read, written }: ModelUsage): number => (groupKey === 'tool' ? errors : read + written);
  const sortedEntries = mergedEntries.toSorted((a, b) => getSortKey(b) - getSortKey(a) || b.calls - a.calls);
  return sortedEntries.map(
    (entry) =>
      `- ${entry.value === null ? `(no ${groupKey})` : quoteName(entry.value)}: ${formatUsage(entry, groupKey)}`,
  );
}

/** For example, `4 calls, 1 failed, 1.02 s each, 1323 input tokens (87% cached), 86 output tokens, cost $0.0026`. */
export function formatUsage(usage: ModelUsage, groupKey: UsageKey): string {
  const { calls, errors, tookNs: totalDurationNs } = usage;
  const meanDuration = formatDuration(BigInt(Math.round(totalDurationNs / Math.max(1, calls))));
  const callSummary = `${pluralize(calls, 'call')}, ${errors} failed, ${meanDuration} each`;
  return groupKey === 'tool' ? callSummary : `${callSummary}, ${formatTokenCounts(usage)}${formatCostSuffix(usage)}`;
}

/** For example, `, cost $0.0026`. Returns an empty string if no price is known. */
export function formatCostSuffix({ cost, unpriced }: Pick<ModelUsage, 'cost' | 'unpriced'>): string {
  if (cost === null) return '';
  return unpriced.calls === 0
    ? `, cost ${formatDollars(cost)}`
    : `, cost more than ${formatDollars(cost)} (no price for ${pluralize(unpriced.calls, 'call')})`;
}

/** Explains how to configure missing prices. Returns no lines if every model has a price. */
export function describeMissingPrices(usage: readonly ModelUsage[]): string[] {
  const models = [
    ...new Set(usage.flatMap(({ unpriced, model }) => (unpriced.read + unpriced.written > 0 ? (model ?? []) : []))),
  ];
  if (models.length === 0) return [];
  const names = models.slice(0, 5).map(quoteName).join(', ');
  return [`No price is known for ${names}. An administrator can configure prices with --prices FILE.`];
}

/** For example, `1323 input tokens (87% cached), 86 output tokens`. */
export function formatTokenCounts({ read: input, cached, written: output }: TokenCounts): string {
  const cachedNote = input === 0 || cached === 0 ? '' : ` (${Math.round((100 * cached) / input)}% cached)`;
  return `${pluralize(input, 'input token')}${cachedNote}, ${pluralize(output, 'output token')}`;
}
