/** Aggregates agent usage into table rows: one per model, agent, user, conversation or tool (docs/agents.md). */
import type { ModelUsage, UsageTotals, UsageSeries } from '../../../src/common/api-types.ts';
import { genAiKeys } from '../../../src/otlp/agents/genai-keys.ts';
import {
  formatAttributeCondition,
  formatQueryKey,
  formatQueryValue,
  hasAlternatives,
} from '../../search-box/query-syntax.ts';
import { addBraces } from './query-groups.ts';

/** The dimensions that calls can be grouped by, with their button labels. */
export const groupingLabels = {
  conversation: 'Conversations',
  model: 'Models',
  agent: 'Agents',
  tool: 'Tools',
  user: 'Users',
} as const;
export type UsageGrouping = keyof typeof groupingLabels;

/** Usage summed over all models. */
export interface UsageSummary extends UsageTotals {
  readonly errors: number;
  /** Total duration of the calls. */
  readonly tookNs: number;
  /** In US dollars, or null if no call has a price. */
  readonly cost: number | null;
  /** Number of calls without a price. */
  readonly unpricedCalls: number;
}

export interface UsageRow extends UsageSummary {
  /** The model, agent, tool, user or conversation of the row. Null for calls that lack the attribute. */
  readonly value: string | null;
  /** Null if there are too many rows for the node to return time series. */
  readonly overTime: Pick<UsageSeries, 'calls' | 'errors' | 'tokens'> | null;
}

const emptySummary: UsageSummary = {
  calls: 0,
  errors: 0,
  tookNs: 0,
  read: 0,
  cached: 0,
  written: 0,
  cost: null,
  unpricedCalls: 0,
};

export const sumUsage = (usage: readonly ModelUsage[]): UsageSummary =>
  usage.reduce(
    (sum, entry) => ({
      calls: sum.calls + entry.calls,
      errors: sum.errors + entry.errors,
      tookNs: sum.tookNs + entry.tookNs,
      read: sum.read + entry.read,
      cached: sum.cached + entry.cached,
      written: sum.written + entry.written,
      cost: entry.cost === null ? sum.cost : (sum.cost ?? 0) + entry.cost,
      unpricedCalls: sum.unpricedCalls + entry.unpriced.calls,
    }),
    emptySummary,
  );

/** Merges the per-model entries of each row, since an agent or user can call several models. */
export const buildUsageRows = (usage: readonly ModelUsage[]): UsageRow[] =>
  Array.from(
    Map.groupBy(usage, ({ value }) => value),
    ([value, entries]) => ({ value, ...sumUsage(entries), overTime: sumOverTime(entries) }),
  );

function sumOverTime(usage: readonly ModelUsage[]): UsageRow['overTime'] {
  const series = usage.flatMap(({ overTime }) => (overTime === null ? [] : [overTime]));
  if (series.length < usage.length) return null;
  const sumField = (name: 'calls' | 'errors' | 'tokens'): number[] =>
    (series[0]?.[name] ?? []).map((_, step) => series.reduce((total, entry) => total + (entry[name][step] ?? 0), 0));
  return { calls: sumField('calls'), errors: sumField('errors'), tokens: sumField('tokens') };
}

export const getUnpricedModels = (usage: readonly ModelUsage[]): string[] => [
  ...new Set(
    usage.flatMap(({ model, unpriced }) =>
      unpriced.calls > 0 && unpriced.read + unpriced.written > 0 && model !== null ? [model] : [],
    ),
  ),
];

interface RowQueryOptions {
  readonly kind: UsageGrouping;
  readonly value: string | null;
  /** The filter that selects the counted calls. */
  readonly q: string;
  readonly isFailed?: boolean;
}

/** Returns a query for the traces behind a row, optionally only failed calls. Null if no query can express it. */
export function buildUsageQuery({ kind, value, q, isFailed = false }: RowQueryOptions): string | null {
  const extraConditions = [...(q === '' ? [] : [hasAlternatives(q) ? `(${q})` : q]), ...(isFailed ? ['error'] : [])];
  const valueCondition = buildValueCondition(kind, value);
  if (kind === 'model' || kind === 'tool')
    return value === null ? null : [valueCondition, ...extraConditions].join(' ');
  // Some SDKs set the attribute only on the calling agent's span, so match it in a separate group.
  const callCondition = addBraces(['model:*', ...extraConditions].join(' '));
  if (value === null) return `${callCondition} !{${valueCondition}}`;
  return extraConditions.length === 0 ? valueCondition : `{${valueCondition}} ${callCondition}`;
}

/** A null `value` matches any value. */
function buildValueCondition(kind: UsageGrouping, value: string | null): string {
  if (kind !== 'user') return `${kind}:${value === null ? '*' : formatQueryValue(value)}`;
  const alternatives = genAiKeys.user.map((key) =>
    value === null ? `${formatQueryKey(key)}=*` : formatAttributeCondition(key, value, true),
  );
  return `(${alternatives.join(' or ')})`;
}
