/** Lists the conversations of AI agents, with their opening message, failures and cost. */
import './conversations.css';
import { useSignal } from '@preact/signals';
import { useRef, useState } from 'preact/hooks';
import type { RankedTrace, UsageResponse } from '../../../src/common/api-types.ts';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import { getJson, streamJsonLines, type QueryParameters } from '../../api.ts';
import type { ChartCursor } from '../../charts/time-chart.tsx';
import { formatCompact, formatClock, pluralize, formatDollars, toMs } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { getPeriod } from '../../shared/period.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { isTraceLine } from '../traces/search.ts';
import {
  buildAgentsQuery,
  type ConversationRow,
  groupConversations,
  summarizeConversations,
  buildCostliestQuery,
} from './conversation-rows.ts';
import { TurnTime } from './turn-time.tsx';
import { AgentsHeader, useAgentsSearchBox } from './agents-header.tsx';
import { buildUsageRows } from './usage-rows.ts';
import { UsageCharts } from './usage-charts.tsx';
import { UsageNotes } from './usage-summary.tsx';
import { useRowSelection } from '../../shared/use-row-selection.ts';

export function ConversationsView() {
  const { q = '', failed, sort } = currentLocation.value.parameters;
  useAgentsSearchBox('Find what was said, or agent:support');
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
  const usageRequest = useRequest('', (signal) =>
    getJson<UsageResponse>('/api/v1/usage', { by: 'conversation', ...period.getParameters() }, signal),
  );
  const usageRows = buildUsageRows(usageRequest.value?.usage ?? []);
  const [previousPage, setPreviousPage] = useState<LoadedTraces | null>(null);
  const costliestQuery = isSortedByCost ? buildCostliestQuery(usageRows) : '';
  const { value, error, isLoading, retry } = useRequest<LoadedTraces>(
    `${costliestQuery} ${previousPage?.next}`,
    async (signal, onPartial) => {
      // The most expensive conversations are not known yet.
      if (isSortedByCost && costliestQuery === '') return { traces: [], next: null, searchedTo: null };
      const query = { q: `${costliestQuery} ${buildAgentsQuery(q, isFailed)}`.trim(), ...period.getParameters() };
      return fetchConversationTraces(query, previousPage, { signal, onPartial });
    },
  );
  const conversations = groupConversations(value?.traces ?? [], usageRows).filter(
    (row) => !isFailed || row.failure !== null,
  );
  const rows = isSortedByCost
    ? conversations.toSorted((a, b) => (b.cost ?? 0) - (a.cost ?? 0) || b.tokens - a.tokens)
    : conversations;
  const cursor = useSignal<ChartCursor | null>(null);
  const listRef = useRef<HTMLOListElement>(null);
  const [selectedRow, select] = useRowSelection(listRef, rows.length);
  useRowShortcuts(selectedRow, select, {
    open: () => {
      const row = rows[selectedRow];
      if (row !== undefined) navigate(row.href);
    },
    back: () => (q === '' ? navigate('/ui/') : replaceParameters({ q: null })),
  });
  const nextCursor = value?.next ?? null;
  // Without prices, conversations are ranked by tokens.
  const rankingLabel = usageRows.some(({ cost }) => cost !== null) ? 'most expensive' : 'longest';
  const isBusy = isLoading || (isSortedByCost && usageRequest.isLoading);
  return (
    <div class="page">
      <AgentsHeader
        kind="conversation"
        headline={
          error !== null && rows.length === 0
            ? 'The conversations could not be read.'
            : isBusy && rows.length === 0
              ? 'Reading the conversations'
              : summarizeConversations(rows, {
                  selection: isSortedByCost ? rankingLabel : nextCursor === null ? '' : 'newest',
                  periodLabel: period.label,
                })
        }
      >
        <button
          class="filter"
          aria-pressed={isFailed}
          onClick={() => replaceParameters({ failed: isFailed ? null : '1' })}
        >
          only with failures
        </button>
        <button
          aria-pressed={isSortedByCost}
          onClick={() => replaceParameters({ sort: isSortedByCost ? null : 'cost' })}
        >
          {rankingLabel} first
        </button>
      </AgentsHeader>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {usageRequest.value === null || q !== '' || rows.length === 0 ? null : (
        <UsageCharts response={usageRequest.value} cursor={cursor} metrics={['cost', 'tokens']} />
      )}
      <ol ref={listRef} class="conversations">
        {rows.map((row, index) => (
          <ConversationItem key={row.key} row={row} isCurrent={index === selectedRow} />
        ))}
      </ol>
      {nextCursor === null ? null : (
        <button disabled={isLoading} onClick={() => setPreviousPage(value)}>
          {isLoading ? 'Reading' : 'show'} older ones
          {value?.searchedTo == null ? '' : `, before ${formatClock(toMs(value.searchedTo), settings.value.zone)}`}
        </button>
      )}
      {usageRequest.value === null || rows.length === 0 ? null : (
        <UsageNotes kind="conversation" response={usageRequest.value} />
      )}
    </div>
  );
}

// The agent traces loaded so far.

interface LoadedTraces {
  /** Includes the traces of earlier pages. */
  readonly traces: readonly RankedTrace[];
  /** The cursor of the next page, or null on the last page. */
  readonly next: string | null;
  /** Older traces have not been searched. Null if the search is complete. */
  readonly searchedTo: string | null;
}

const pageSize = 200;

/** Streams the page after `previousPage`, or the first page if that is null. `onPartial` receives the traces so far. */
async function fetchConversationTraces(
  query: QueryParameters,
  previousPage: LoadedTraces | null,
  { signal, onPartial }: { readonly signal: AbortSignal; readonly onPartial: (partialResult: LoadedTraces) => void },
): Promise<LoadedTraces> {
  const parameters = { ...query, turns: 'true', limit: pageSize, after: previousPage?.next };
  let traces = previousPage?.traces ?? [];
  for await (const line of streamJsonLines('/api/v1/traces', parameters, signal)) {
    if (!isTraceLine(line)) return { ...(line as Omit<LoadedTraces, 'traces'>), traces };
    traces = [...traces, line];
    onPartial({ traces, next: null, searchedTo: null });
  }
  throw new Error('The node did not finish the search: try again.');
}

interface ConversationItemProps {
  readonly row: ConversationRow;
  readonly isCurrent: boolean;
}

/** One conversation: its last activity, opening message, failure and cost. */
function ConversationItem({ row, isCurrent }: ConversationItemProps) {
  const { href, startNs, agent, firstMessage, failure, turnCount, tokens, cost, isCostPartial } = row;
  return (
    <li {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <a href={href}>
        <TurnTime startNs={startNs} />
        <bdi class="quiet">{agent}</bdi>
        <span class="what">
          {firstMessage === null ? <span class="quiet">Its SDK sent no texts.</span> : <bdi>{firstMessage}</bdi>}
          {failure === null ? null : (
            <span class="error">
              ✕ <bdi>{failure.name === null ? failure.error : `${failure.name}: ${failure.error}`}</bdi>
            </span>
          )}
        </span>
        <span class="number quiet">{turnCount === null ? '' : pluralize(turnCount, 'turn')}</span>
        <span class="number quiet tokens">{tokens === 0 ? '' : `${formatCompact(tokens)} tokens`}</span>
        <span class="number">{cost === null ? '' : `${isCostPartial ? '>' : ''}${formatDollars(cost)}`}</span>
      </a>
    </li>
  );
}
