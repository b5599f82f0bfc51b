/** Groups agent traces into a list of conversations, newest first. */
import type { TurnOverview, RankedTrace } from '../../../src/common/api-types.ts';
import { quoteQueryString } from '../../search-box/query-syntax.ts';
import { pluralize, formatCount, toMs } from '../../format.ts';
import { buildConversationLink, formatConversationCondition } from '../../trace/agents/story-link.ts';
import { addBraces } from './query-groups.ts';
import type { UsageRow } from './usage-rows.ts';

export interface ConversationRow {
  /** Unique within the list. */
  readonly key: string;
  readonly href: string;
  /** Start of the newest trace. */
  readonly startNs: string;
  readonly agent: string | null;
  /** The opening message, or null if the SDK does not capture message content. */
  readonly firstMessage: string | null;
  readonly failure: TurnOverview['failed'];
  /** Null if some turns have not been loaded. */
  readonly turnCount: number | null;
  /** The loaded traces, newest first. */
  readonly traceIds: readonly string[];
  readonly tokens: number;
  /** In US dollars, or null if no price is known. */
  readonly cost: number | null;
  /** Whether some calls have no price. */
  readonly isCostPartial: boolean;
}

type TurnTrace = Pick<RankedTrace, 'traceId' | 'startNs' | 'turn'>;

/**
 * `traces` may lack some turns of a conversation while they are loading, or if there are too many. `usageRows` holds
 * each conversation's totals for the period, which then give a better lower bound.
 */
export function groupConversations(traces: readonly TurnTrace[], usageRows: readonly UsageRow[]): ConversationRow[] {
  const usageByConversation = new Map(usageRows.map((row) => [row.value, row]));
  const turns = traces
    .flatMap(({ turn, ...trace }) => (turn === undefined ? [] : [{ ...trace, ...turn }]))
    .toSorted((a, b) => Number(BigInt(b.startNs) - BigInt(a.startNs)));
  return Array.from(
    // A trace without a conversation ID counts as its own conversation.
    Map.groupBy(turns, ({ conversation, traceId }) => conversation ?? ` ${traceId}`),
    ([key, conversationTurns]) => {
      const [newestTurn] = conversationTurns as [(typeof conversationTurns)[number]];
      const { conversation, traceId, startNs } = newestTurn;
      const totals = conversation === null ? undefined : usageByConversation.get(conversation);
      const tokens = conversationTurns.reduce((sum, turn) => sum + turn.tokens, 0);
      const costs = conversationTurns.flatMap(({ cost }) => cost ?? []);
      // `read` and `written` are input and output tokens. Ignore totals that are lower than those of the loaded turns.
      const hasTotals = totals !== undefined && totals.read + totals.written >= tokens;
      return {
        key,
        startNs,
        traceIds: conversationTurns.map((turn) => turn.traceId),
        turnCount: hasTotals && totals.read + totals.written > tokens ? null : conversationTurns.length,
        href: conversation === null ? `/ui/trace/${traceId}?view=conversation` : buildConversationLink(conversation),
        agent: conversationTurns.find(({ agent }) => agent !== null)?.agent ?? null,
        firstMessage: conversationTurns.findLast(({ first }) => first !== null)?.first ?? null,
        failure: conversationTurns.find(({ failed }) => failed !== null)?.failed ?? null,
        tokens: hasTotals ? totals.read + totals.written : tokens,
        cost: hasTotals ? totals.cost : costs.length === 0 ? null : costs.reduce((sum, cost) => sum + cost, 0),
        isCostPartial: hasTotals
          ? totals.unpricedCalls > 0
          : costs.length < conversationTurns.length ||
            conversationTurns.some(({ unpricedCalls }) => unpricedCalls !== undefined),
      };
    },
  );
}

/**
 * Restricts a query to agent traces. With a search, `isFailedOnly` is left to the caller, because the failure and the
 * match can be in different turns.
 */
export function buildAgentsQuery(q: string, isFailedOnly: boolean): string {
  if (q === '') return isFailedOnly ? '{(model:* or tool:*) error} {model:*}' : '{model:*}';
  return `{model:*} ${addBraces(q)}`;
}

/** Treats plain words as a full-text search. */
export function interpretSearchText(input: string): string {
  if (input === '' || /[:=<>{}]|^[-!(]*(?:error|root)\b/.test(input)) return input;
  return `text:${quoteQueryString(input.replace(/^"(.*)"$/, '$1'))}`;
}

/** Counts the turns that the rows include although they start outside the time range. */
export const countTurnsOutside = (
  traces: readonly TurnTrace[],
  rows: readonly ConversationRow[],
  fromMs: number,
  endMs: number | null,
): number => {
  const listedIds = new Set(rows.flatMap(({ traceIds }) => traceIds));
  const isOutside = (ms: number): boolean => ms < fromMs || ms >= (endMs ?? Infinity);
  return traces.filter(({ traceId, startNs }) => listedIds.has(traceId) && isOutside(toMs(startNs))).length;
};

export const maxCostliestConversations = 20;

/** Returns a query for the most expensive conversations that have an ID, or an empty string if there are none. */
export function buildCostliestQuery(usageRows: readonly UsageRow[]): string {
  const conditions = usageRows
    .filter((row): row is UsageRow & { readonly value: string } => row.value !== null)
    .toSorted((a, b) => (b.cost ?? 0) - (a.cost ?? 0) || b.read - a.read)
    .slice(0, maxCostliestConversations)
    .map(({ value }) => formatConversationCondition(value));
  return conditions.length === 0 ? '' : `{${conditions.join(' or ')}}`;
}

interface ListDescription {
  /** Which conversations are listed. Empty if all of them are. */
  readonly selection: '' | 'most recent' | 'most expensive' | 'longest';
  readonly periodLabel: string;
  /** Whether a search or the failure filter is active. */
  readonly isFiltered?: boolean;
}

export function summarizeConversations(
  rows: readonly ConversationRow[],
  { selection, periodLabel, isFiltered = false }: ListDescription,
): string {
  const noun = `${isFiltered ? 'matching ' : ''}conversation`;
  if (rows.length === 0)
    return selection === 'most recent' ? `No ${noun}s were found so far.` : `No ${noun}s ${periodLabel}.`;
  const failedCount = rows.filter((row) => row.failure !== null).length;
  if (rows.length === 1)
    return `${selection === '' ? '1' : `The ${selection}`} ${noun} ${periodLabel}, with ${failedCount === 0 ? 'no ' : ''}failures.`;
  const subject =
    selection === '' ? pluralize(rows.length, noun) : `The ${pluralize(rows.length, `${selection} ${noun}`)}`;
  const failedLabel = failedCount === 0 ? 'none' : failedCount < rows.length ? formatCount(failedCount) : 'all';
  return `${subject} ${periodLabel}, ${failedLabel} with failures.`;
}
