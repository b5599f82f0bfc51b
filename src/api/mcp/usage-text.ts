/** What calls of AI agents used, as a text for agents. */
import { formatDollars, formatDuration } from '../../common/format.ts';
import type { ModelUsage } from '../../common/api-types.ts';
import type { Tokens } from '../../otlp/agents/call.ts';
import type { UsageKey } from '../../query/analysis/agent-usage.ts';
import { mergeUsage } from '../../query/analysis/usage-accumulator.ts';
import { quoted } from './outline.ts';

/** One line for each value. Tools that failed most come first, and otherwise what used most tokens. */
export function usageLines(usage: readonly ModelUsage[], by: UsageKey): string[] {
  const values = [...Map.groupBy(usage, ({ value }) => value).values()].map(([first, ...more]) =>
    more.reduce(mergeUsage, first as ModelUsage),
  );
  const ordered = by === 'tool' ? values.toSorted((a, b) => b.errors - a.errors || b.calls - a.calls) : values;
  return ordered.map((one) => `- ${one.value === null ? `no ${by} named` : quoted(one.value)}: ${usedText(one, by)}`);
}

/** `4 calls, 1 failed, 1.02 s each, read 1323 tokens (87 % cached), wrote 86, cost $0.0026` */
export function usedText(usage: ModelUsage, by: UsageKey): string {
  const { calls, errors, tookNs } = usage;
  const each = formatDuration(BigInt(Math.round(tookNs / Math.max(1, calls))));
  const about = `${calls} ${calls === 1 ? 'call' : 'calls'}, ${errors} failed, ${each} each`;
  return by === 'tool' ? about : `${about}, ${tokensText(usage)}${costText(usage)}`;
}

/** `, cost $0.0026`. Empty: nobody knows the price. */
export function costText({ cost, unpriced }: Pick<ModelUsage, 'cost' | 'unpriced'>): string {
  if (cost === null) return '';
  return unpriced.calls === 0
    ? `, cost ${formatDollars(cost)}`
    : `, cost more than ${formatDollars(cost)} (${unpriced.calls} calls have no price)`;
}

/** What to do for costs; empty: they are there. */
export function priceNotes(usage: readonly ModelUsage[]): string[] {
  const models = [
    ...new Set(usage.flatMap(({ unpriced, model }) => (unpriced.read + unpriced.written > 0 ? (model ?? []) : []))),
  ];
  return models.length === 0
    ? []
    : [`No price is known for ${models.slice(0, 5).map(quoted).join(', ')}. The operator can give one: --prices FILE.`];
}

/** `read 1323 tokens (87 % cached), wrote 86` */
export function tokensText({ read, cached, written }: Tokens): string {
  const share = read === 0 || cached === 0 ? '' : ` (${Math.round((100 * cached) / read)} % cached)`;
  return `read ${read} tokens${share}, wrote ${written}`;
}
