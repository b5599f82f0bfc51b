/** Lists the conversations of AI agents, with their opening message, failures and cost. */
import './conversations.css';
import { useSignal } from '@preact/signals';
import { useRef, useState } from 'preact/hooks';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import type { ChartCursor } from '../../charts/time-chart.tsx';
import { formatCompact, formatClock, formatCount, formatDollars, pluralize, toMs } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { Card, EmptyState } from '../../shared/layout.tsx';
import { getPeriod } from '../../shared/period.ts';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { QueryProgress } from '../../shared/query-progress.tsx';
import { useLongQuery } from '../../shared/use-long-query.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import {
  buildAgentsQuery,
  type ConversationRow,
  countTurnsOutside,
  groupConversations,
  maxCostliestConversations,
  summarizeConversations,
  buildCostliestQuery,
} from './conversation-rows.ts';
import { createSearches, fetchConversations, type LoadedConversations } from './fetch-conversations.ts';
import { type ExcerptsByTrace, fetchExcerpts, type MatchExcerpt, parseSearchTerms } from './match-excerpts.ts';
import { TurnTime } from './turn-time.tsx';
import { AgentsHeader, useAgentsSearchBox } from './agents-header.tsx';
import { buildUsageRows } from './usage-rows.ts';
import { UsageCharts } from './usage-charts.tsx';
import { UsageNotes } from './usage-summary.tsx';
import { useRowNavigation } from '../../shared/use-row-navigation.ts';
import { fetchUsage } from './fetch-usage.ts';

export function ConversationsView() {
  const { q = '', failed, sort } = currentLocation.value.parameters;
  useAgentsSearchBox('Search messages, or filter with agent:support');
  const options = { q, isFailed: failed !== undefined, isSortedByCost: sort === 'cost' };
  // The key resets pagination whenever the options change.
  return <ConversationList key={JSON.stringify([options, getPeriod(currentLocation.value).key])} {...options} />;
}

interface ConversationListProps {
  readonly q: string;
  readonly isFailed: boolean;
  /** Sorts by descending cost instead of by time. */
  readonly isSortedByCost: boolean;
}

function ConversationList({ q, isFailed, isSortedByCost }: ConversationListProps) {
  const period = getPeriod(currentLocation.value);
  const isFiltered = q !== '' || isFailed;
  const usageRequest = useLongQuery('', (control) =>
    fetchUsage({ by: 'conversation', ...period.getParameters() }, control),
  );
  const usageRows = buildUsageRows(usageRequest.value?.usage ?? []);
  const [previousPage, setPreviousPage] = useState<LoadedConversations | null>(null);
  // The usage totals rank all conversations, but do not reveal which of them match a filter.
  const canRank = isSortedByCost && !isFiltered;
  const isRanked = canRank && usageRows.length > maxCostliestConversations;
  const query = buildAgentsQuery(isRanked ? buildCostliestQuery(usageRows) : q, isFailed);
  const { value, error, isLoading, retry } = useRequest<LoadedConversations>(
    canRank && usageRequest.isLoading ? null : `${query} ${previousPage?.next}`,
    async (signal, onPartial) => {
      const searches = createSearches(period.getParameters(), signal);
      // The search for failures misses those from before the period, which the unfiltered list shows.
      const earlier =
        isFailed && q === '' && previousPage === null
          ? { ...(await fetchConversations(buildAgentsQuery('', false), null, searches, () => undefined)), next: null }
          : previousPage;
      let loaded = await fetchConversations(query, earlier, searches, onPartial);
      // A ranking is complete only when each of its conversations has been found.
      if (isRanked) while (loaded.next !== null) loaded = await fetchConversations(query, loaded, searches, onPartial);
      return loaded;
    },
    { keepsPrevious: true },
  );
  const conversations = groupConversations(value?.traces ?? [], usageRows).filter(
    (row) => !isFailed || row.failure !== null,
  );
  const rows = isSortedByCost
    ? conversations.toSorted((a, b) => (b.cost ?? 0) - (a.cost ?? 0) || b.tokens - a.tokens)
    : conversations;
  const getExcerpt = useExcerpts(q, rows, value?.matchingIds);
  const cursor = useSignal<ChartCursor | null>(null);
  const { listRef, selectedRow } = useRowNavigation(rows, ({ href }) => href, {
    back: () => (q === '' ? navigate('/ui/') : replaceParameters({ q: null })),
  });
  const nextCursor = value?.next ?? null;
  const fromMs = period.endMs === null ? (usageRequest.value?.fromMs ?? 0) : period.endMs - period.durationMs;
  const outsideCount = countTurnsOutside(value?.traces ?? [], rows, fromMs, period.endMs);
  // Without prices, conversations are ranked by tokens.
  const hasPrices = usageRows.some(({ cost }) => cost !== null);
  const describeResult = (): string => {
    if (error !== null && rows.length === 0) return 'Could not load the conversations.';
    if (value === null || (isLoading && previousPage === null)) return 'Loading conversations…';
    const ranking = hasPrices ? 'most expensive' : 'longest';
    const selection = isRanked ? ranking : nextCursor === null ? '' : 'most recent';
    // Traces without a conversation ID are not ranked.
    const idNote = isRanked && usageRows.some((row) => row.value === null) ? 'with an ID ' : '';
    return summarizeConversations(rows, { selection, periodLabel: idNote + period.label, isFiltered });
  };
  return (
    <div class="page">
      <AgentsHeader kind="conversation" headline={describeResult()} />
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      <QueryProgress queries={[usageRequest]} />
      {value?.isIncomplete === true ? (
        <p class="notice warn">
          Older turns of some conversations were not loaded, so their totals and failures may be incomplete.
        </p>
      ) : null}
      {usageRequest.value === null || isFiltered || rows.length === 0 ? null : (
        <UsageCharts response={usageRequest.value} cursor={cursor} metrics={['cost', 'tokens']} />
      )}
      <Card
        title="Conversations"
        description={
          outsideCount === 0 ? undefined : `Including ${pluralize(outsideCount, 'turn')} outside the time range`
        }
        isFlush
        actions={
          <>
            <button aria-pressed={isFailed} onClick={() => replaceParameters({ failed: isFailed ? null : '1' })}>
              Failures only
            </button>
            <SegmentedControl
              label="Sort order"
              options={[
                { value: 'time', label: 'Newest' },
                { value: 'cost', label: hasPrices ? 'Highest cost' : 'Most tokens' },
              ]}
              value={isSortedByCost ? 'cost' : 'time'}
              onChange={(sort) => replaceParameters({ sort: sort === 'cost' ? sort : null })}
            />
          </>
        }
      >
        <table class="table usage conversations" hidden={rows.length === 0}>
          <thead>
            <tr>
              <th class="active">Last active</th>
              <th class="agent">Agent</th>
              <th>First message</th>
              <th class="number turn-count">Turns</th>
              <th class="number tokens">Tokens</th>
              <th class="number">Cost</th>
            </tr>
          </thead>
          <tbody ref={listRef}>
            {rows.map((row, index) => (
              <ConversationItem key={row.key} row={row} excerpt={getExcerpt(row)} isCurrent={index === selectedRow} />
            ))}
          </tbody>
        </table>
        {rows.length > 0 || value === null || isLoading ? null : (
          <EmptyState title="No conversations to show">
            <p>
              {q === '' ? '' : 'Text search is case-sensitive. '}Try a longer time range
              {isFiltered ? ' or fewer filters' : ''}.
            </p>
          </EmptyState>
        )}
      </Card>
      {nextCursor === null ? null : (
        <button disabled={isLoading} onClick={() => setPreviousPage(value)}>
          {isLoading ? 'Loading…' : 'Load older conversations'}
          {value?.searchedTo == null ? '' : ` (before ${formatClock(toMs(value.searchedTo), settings.value.zone)})`}
        </button>
      )}
      {usageRequest.value === null || rows.length === 0 ? null : (
        <UsageNotes kind="conversation" response={usageRequest.value} />
      )}
    </div>
  );
}

/**
 * Returns a function that looks up the matching text of a row. It returns undefined while that is unknown, or if the
 * query searches for no text.
 */
function useExcerpts(
  q: string,
  rows: readonly ConversationRow[],
  matchingIds: ReadonlySet<string> = new Set(),
): (row: ConversationRow) => MatchExcerpt | null | undefined {
  const terms = parseSearchTerms(q);
  // Later turns repeat the history, so the text first appears in the oldest matching turn.
  const findFirstMatch = (row: ConversationRow): string | undefined =>
    row.traceIds.findLast((id) => matchingIds.has(id));
  const traceIds = terms.length === 0 ? [] : rows.flatMap((row) => findFirstMatch(row) ?? []);
  const excerptCache = useRef<ExcerptsByTrace>(new Map());
  const { value } = useRequest<ExcerptsByTrace>(traceIds.join(' '), (signal, onPartial) => {
    const period = getPeriod(currentLocation.peek()).getParameters();
    return fetchExcerpts({ traceIds, terms, period, known: excerptCache.current }, signal, onPartial);
  });
  excerptCache.current = value ?? excerptCache.current;
  return (row) => excerptCache.current.get(findFirstMatch(row) ?? '');
}

interface ConversationItemProps {
  readonly row: ConversationRow;
  readonly excerpt: MatchExcerpt | null | undefined;
  readonly isCurrent: boolean;
}

/** One conversation: its last activity, opening message, failure and cost. */
function ConversationItem({ row, excerpt, isCurrent }: ConversationItemProps) {
  const { href, startNs, agent, firstMessage, failure, turnCount, tokens, cost, isCostPartial } = row;
  return (
    <tr aria-current={isCurrent || undefined}>
      <td>
        <TurnTime startNs={startNs} />
      </td>
      <td class="agent truncate">
        <bdi>{agent ?? '–'}</bdi>
      </td>
      <th scope="row">
        <a class="row-link truncate" href={href}>
          {firstMessage === null ? <span class="quiet">No message content captured</span> : <bdi>{firstMessage}</bdi>}
        </a>
        {excerpt === undefined ? null : (
          <div class="match quiet truncate">
            {excerpt === null ? (
              'Matches an earlier message or a span attribute'
            ) : (
              <>
                <bdi>{excerpt.source}</bdi>:{' '}
                <bdi>
                  {excerpt.before}
                  <mark>{excerpt.match}</mark>
                  {excerpt.after}
                </bdi>
              </>
            )}
          </div>
        )}
        {failure === null ? null : (
          <div class="error truncate">
            ✕ <bdi>{failure.name === null ? failure.error : `${failure.name}: ${failure.error}`}</bdi>
          </div>
        )}
      </th>
      <td class="number turn-count">{turnCount === null ? '–' : formatCount(turnCount)}</td>
      <td class="number tokens">{tokens === 0 ? '–' : formatCompact(tokens)}</td>
      <td class="number">{cost === null ? '–' : `${isCostPartial ? '≥ ' : ''}${formatDollars(cost)}`}</td>
    </tr>
  );
}
