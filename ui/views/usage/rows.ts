/** What AI agents used, as rows of a table: one for each model, agent, user, conversation or tool (docs/agents.md). */
import type { Usage, Used, UsedOverTime } from '../../../src/common/http-answers.ts';
import { factNames } from '../../../src/otlp/agents/names.ts';
import { formatAttributeCondition, formatQueryKey, formatQueryValue } from '../../search-box/query-syntax.ts';

/** What calls can be counted by, in the words of the buttons. */
export const kinds = {
  conversation: 'conversations',
  model: 'models',
  agent: 'agents',
  tool: 'tools',
  user: 'users',
} as const;
export type Kind = keyof typeof kinds;

/** Of the calls of all models. */
export interface Total extends Used {
  readonly errors: number;
  readonly tookNs: number;
  /** US dollars; null: no call has a price. */
  readonly cost: number | null;
  /** Calls without a price. */
  readonly unpriced: number;
}

export interface Row extends Total {
  /** null: the calls do not say it. */
  readonly value: string | null;
  /** null: there are too many rows. */
  readonly overTime: Pick<UsedOverTime, 'calls' | 'errors' | 'tokens'> | null;
}

const nothing: Total = { calls: 0, errors: 0, tookNs: 0, read: 0, cached: 0, written: 0, cost: null, unpriced: 0 };

export const totalOf = (usage: readonly Usage[]): Total =>
  usage.reduce(
    (sum, one) => ({
      calls: sum.calls + one.calls,
      errors: sum.errors + one.errors,
      tookNs: sum.tookNs + one.tookNs,
      read: sum.read + one.read,
      cached: sum.cached + one.cached,
      written: sum.written + one.written,
      cost: one.cost === null ? sum.cost : (sum.cost ?? 0) + one.cost,
      unpriced: sum.unpriced + one.unpriced.calls,
    }),
    nothing,
  );

/** An agent can call several models. */
export const rowsOf = (usage: readonly Usage[]): Row[] =>
  Array.from(
    Map.groupBy(usage, ({ value }) => value),
    ([value, its]) => ({ value, ...totalOf(its), overTime: togetherOverTime(its) }),
  );

function togetherOverTime(usage: readonly Usage[]): Row['overTime'] {
  const all = usage.flatMap(({ overTime }) => (overTime === null ? [] : [overTime]));
  if (all.length < usage.length) return null;
  const sum = (name: 'calls' | 'errors' | 'tokens'): number[] =>
    (all[0]?.[name] ?? []).map((_, step) => all.reduce((before, one) => before + (one[name][step] ?? 0), 0));
  return { calls: sum('calls'), errors: sum('errors'), tokens: sum('tokens') };
}

/** Models whose price is missing. */
export const unpricedModels = (usage: readonly Usage[]): string[] => [
  ...new Set(
    usage.flatMap(({ model, unpriced }) =>
      unpriced.calls > 0 && unpriced.read + unpriced.written > 0 && model !== null ? [model] : [],
    ),
  ),
];

interface Wanted {
  readonly kind: Kind;
  readonly value: string | null;
  /** Which calls count. */
  readonly q: string;
  readonly isFailed?: boolean;
}

/** Finds the traces with the calls of a row, or with those that failed. null: no query does. */
export function queryFor({ kind, value, q, isFailed = false }: Wanted): string | null {
  const also = [...(q === '' ? [] : [`(${q})`]), ...(isFailed ? ['error'] : [])];
  const named = nameCondition(kind, value);
  if (kind === 'model' || kind === 'tool') return value === null ? null : [named, ...also].join(' ');
  // Some SDKs say it only on the span of the agent that makes the call.
  const call = `{${['model:*', ...also].join(' ')}}`;
  if (value === null) return `${call} !{${named}}`;
  return also.length === 0 ? named : `{${named}} ${call}`;
}

/** `value` null: any. */
function nameCondition(kind: Kind, value: string | null): string {
  if (kind !== 'user') return `${kind}:${value === null ? '*' : formatQueryValue(value)}`;
  const any = factNames.user.map((key) =>
    value === null ? `${formatQueryKey(key)}=*` : formatAttributeCondition(key, value, true),
  );
  return `(${any.join(' or ')})`;
}
