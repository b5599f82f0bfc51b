/** Traces of AI agents as a list of conversations, the newest first. */
import type { FoundTurn, RankedTrace } from '../../../src/common/http-answers.ts';
import { formatUrl } from '../../router.ts';
import { quote, formatQueryValue } from '../../search-box/query-syntax.ts';
import { pluralize, formatCount } from '../../format.ts';
import type { Row } from './rows.ts';

export interface ConversationRow {
  /** Different for each. */
  readonly key: string;
  readonly href: string;
  /** Of the newest trace. */
  readonly startNs: string;
  readonly agent: string | null;
  /** With what it began. null: the SDK sends no texts. */
  readonly first: string | null;
  readonly failed: FoundTurn['failed'];
  /** null: some of them are not known. */
  readonly turns: number | null;
  readonly tokens: number;
  /** US dollars; null: no price is known. */
  readonly cost: number | null;
  /** Some of its calls have no price. */
  readonly isPart: boolean;
}

type Found = Pick<RankedTrace, 'traceId' | 'startNs' | 'turn'>;

/**
 * `traces`: the newest first. `used`: what was used in the whole period, by conversation. Older traces of a conversation need not be
 * among `traces`.
 */
export function conversationsOf(traces: readonly Found[], used: readonly Row[]): ConversationRow[] {
  const byName = new Map(used.map((row) => [row.value, row]));
  const turns = traces.flatMap(({ turn, ...trace }) => (turn === undefined ? [] : [{ ...trace, ...turn }]));
  return Array.from(
    // A trace that names no conversation is one.
    Map.groupBy(turns, ({ conversation, traceId }) => conversation ?? ` ${traceId}`),
    ([key, its]) => {
      const [newest] = its as [(typeof its)[number]];
      const { conversation, traceId, startNs } = newest;
      const all = conversation === null ? undefined : byName.get(conversation);
      const tokens = its.reduce((sum, one) => sum + one.tokens, 0);
      const costs = its.flatMap(({ cost }) => cost ?? []);
      const known = all !== undefined && all.read + all.written >= tokens;
      return {
        key,
        startNs,
        turns: known && all.read + all.written > tokens ? null : its.length,
        href: conversation === null ? `/ui/trace/${traceId}?view=conversation` : storyLink(conversation),
        agent: its.find(({ agent }) => agent !== null)?.agent ?? null,
        first: its.findLast(({ first }) => first !== null)?.first ?? null,
        failed: its.find(({ failed }) => failed !== null)?.failed ?? null,
        tokens: known ? all.read + all.written : tokens,
        cost: known ? all.cost : costs.length === 0 ? null : costs.reduce((sum, cost) => sum + cost, 0),
        isPart: known
          ? all.unpriced > 0
          : costs.length < its.length || its.some(({ unpricedCalls }) => unpricedCalls !== undefined),
      };
    },
  );
}

const storyLink = (conversation: string): string =>
  formatUrl({ path: '/ui/story', parameters: { q: `conversation:${formatQueryValue(conversation)}` } });

/** Finds the traces of agents that a query is about. */
export function agentsQuery(q: string, isFailed: boolean): string {
  const calls = isFailed ? '{(model:* or tool:*) error}' : '{model:*}';
  return `${calls} ${q === '' || /[{}]/.test(q) ? q : `{${q}}`}`.trim();
}

/** Somebody who types words looks for what was said. */
export function meantText(typed: string): string {
  if (typed === '' || /[:=<>{}]|^[-!(]*(?:error|root)\b/.test(typed)) return typed;
  return `text:${quote(typed.replace(/^"(.*)"$/, '$1'))}`;
}

const dearestMax = 20;

/** Finds the named conversations that cost most. Empty: there are none. */
export function dearestIn(sums: readonly Row[]): string {
  const dearest = sums
    .filter((row): row is Row & { readonly value: string } => row.value !== null)
    .toSorted((a, b) => (b.cost ?? 0) - (a.cost ?? 0) || b.read - a.read)
    .slice(0, dearestMax)
    .map(({ value }) => `conversation:${formatQueryValue(value)}`);
  return dearest.length === 0 ? '' : `{${dearest.join(' or ')}}`;
}

interface Listed {
  /** `''`: there are no others. */
  readonly which: '' | 'newest' | 'most expensive' | 'longest';
  /** The time. */
  readonly words: string;
}

export function conversationsSentence(rows: readonly ConversationRow[], { which, words }: Listed): string {
  if (rows.length === 0) return `No conversations of AI agents ${words}.`;
  const all = `${pluralize(rows.length, 'conversation')} of AI agents ${words}`;
  const failed = rows.filter((row) => row.failed !== null).length;
  const who = failed === 0 ? 'None' : failed < rows.length ? formatCount(failed) : failed === 1 ? 'It' : 'All';
  return `${which === '' ? all : `The ${which} ${all}`}. ${who} had a failure.`;
}
