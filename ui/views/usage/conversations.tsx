/** The conversations of AI agents: what was asked, what failed, and what it cost. */
import './conversations.css';
import { useSignal } from '@preact/signals';
import { useRef, useState } from 'preact/hooks';
import type { RankedTrace, UsageAnswer } from '../../../src/common/http-answers.ts';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import { getJson, streamJsonLines, type QueryParameters } from '../../api.ts';
import type { ChartCursor } from '../../charts/time-chart.tsx';
import { formatCompact, formatClock, pluralize, dollarText, toMs } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { getPeriod } from '../../shared/period.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { isTrace } from '../traces/search.ts';
import {
  agentsQuery,
  type ConversationRow,
  conversationsOf,
  conversationsSentence,
  dearestIn,
} from './conversation-rows.ts';
import { When } from './when.tsx';
import { Head, useAgentsBox } from './head.tsx';
import { rowsOf } from './rows.ts';
import { UsageCharts } from './usage-charts.tsx';
import { Notes } from './words.tsx';
import { useRowSelection } from '../../shared/use-row-selection.ts';

export function ConversationsView() {
  const { q = '', failed, sort } = currentLocation.value.parameters;
  useAgentsBox('Find what was said, or agent:support');
  const wanted = { q, isFailed: failed !== undefined, isDearest: sort === 'cost' };
  // Each list begins anew.
  return <Conversations key={JSON.stringify([wanted, getPeriod(currentLocation.value).key])} {...wanted} />;
}

interface ConversationsProps {
  readonly q: string;
  readonly isFailed: boolean;
  /** Those that cost most come first, and not the newest. */
  readonly isDearest: boolean;
}

function Conversations({ q, isFailed, isDearest }: ConversationsProps) {
  const period = getPeriod(currentLocation.value);
  const used = useRequest('', (stop) =>
    getJson<UsageAnswer>('/api/v1/usage', { by: 'conversation', ...period.getParameters() }, stop),
  );
  const sums = rowsOf(used.value?.usage ?? []);
  const [before, setBefore] = useState<FoundTraces | null>(null);
  const only = isDearest ? dearestIn(sums) : '';
  const { value, error, isLoading, retry } = useRequest<FoundTraces>(
    `${only} ${before?.next}`,
    async (stop, takePart) => {
      // Which ones they are is not known yet.
      if (isDearest && only === '') return { traces: [], next: null, searchedTo: null };
      const asked = { q: `${only} ${agentsQuery(q, isFailed)}`.trim(), ...period.getParameters() };
      return askConversations(asked, before, { stop, takePart });
    },
  );
  const found = conversationsOf(value?.traces ?? [], sums).filter((row) => !isFailed || row.failed !== null);
  const rows = isDearest ? found.toSorted((a, b) => (b.cost ?? 0) - (a.cost ?? 0) || b.tokens - a.tokens) : found;
  const cursor = useSignal<ChartCursor | null>(null);
  const list = useRef<HTMLOListElement>(null);
  const [at, select] = useRowSelection(list, rows.length);
  useRowShortcuts(at, select, {
    open: () => {
      const row = rows[at];
      if (row !== undefined) navigate(row.href);
    },
    up: () => (q === '' ? navigate('/ui/') : replaceParameters({ q: null })),
  });
  const next = value?.next ?? null;
  // Without prices, tokens decide.
  const most = sums.some(({ cost }) => cost !== null) ? 'most expensive' : 'longest';
  const isReading = isLoading || (isDearest && used.isLoading);
  return (
    <div class="page">
      <Head
        kind="conversation"
        sentence={
          error !== null && rows.length === 0
            ? 'The conversations could not be read.'
            : isReading && rows.length === 0
              ? 'Reading the conversations'
              : conversationsSentence(rows, {
                  which: isDearest ? most : next === null ? '' : 'newest',
                  words: period.label,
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
        <button aria-pressed={isDearest} onClick={() => replaceParameters({ sort: isDearest ? null : 'cost' })}>
          {most} first
        </button>
      </Head>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {used.value === null || q !== '' || rows.length === 0 ? null : (
        <UsageCharts answer={used.value} cursor={cursor} only={['cost', 'tokens']} />
      )}
      <ol ref={list} class="conversations">
        {rows.map((row, index) => (
          <Conversation key={row.key} row={row} isCurrent={index === at} />
        ))}
      </ol>
      {next === null ? null : (
        <button disabled={isLoading} onClick={() => setBefore(value)}>
          {isLoading ? 'Reading' : 'show'} older ones
          {value?.searchedTo == null ? '' : `, before ${formatClock(toMs(value.searchedTo), settings.value.zone)}`}
        </button>
      )}
      {used.value === null || rows.length === 0 ? null : <Notes kind="conversation" answer={used.value} />}
    </div>
  );
}

// Asks for the traces of AI agents that a list of conversations is made of. They come as the node finds them.

interface FoundTraces {
  /** Those of earlier pages, too. */
  readonly traces: readonly RankedTrace[];
  /** Where the next page begins; null: there is none. */
  readonly next: string | null;
  /** Nothing older was looked at; null: everything was. */
  readonly searchedTo: string | null;
}

const tracesOnPage = 200;

/** `before`: the page before; null: this is the first. `takePart` gets what is there by now. */
async function askConversations(
  asked: QueryParameters,
  before: FoundTraces | null,
  { stop, takePart }: { readonly stop: AbortSignal; readonly takePart: (part: FoundTraces) => void },
): Promise<FoundTraces> {
  const parameters = { ...asked, turns: 'true', limit: tracesOnPage, after: before?.next };
  let traces = before?.traces ?? [];
  for await (const line of streamJsonLines('/api/v1/traces', parameters, stop)) {
    if (!isTrace(line)) return { ...(line as Omit<FoundTraces, 'traces'>), traces };
    traces = [...traces, line];
    takePart({ traces, next: null, searchedTo: null });
  }
  throw new Error('The node did not finish the search: try again.');
}

interface ConversationProps {
  readonly row: ConversationRow;
  readonly isCurrent: boolean;
}

/** A conversation in the list: when it went on last, with what it began, what failed, and what it cost. */
function Conversation({ row, isCurrent }: ConversationProps) {
  const { href, startNs, agent, first, failed, turns, tokens, cost, isPart } = row;
  return (
    <li {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <a href={href}>
        <When startNs={startNs} />
        <bdi class="quiet">{agent}</bdi>
        <span class="what">
          {first === null ? <span class="quiet">Its SDK sent no texts.</span> : <bdi>{first}</bdi>}
          {failed === null ? null : (
            <span class="error">
              ✕ <bdi>{failed.name === null ? failed.error : `${failed.name}: ${failed.error}`}</bdi>
            </span>
          )}
        </span>
        <span class="number quiet">{turns === null ? '' : pluralize(turns, 'turn')}</span>
        <span class="number quiet tokens">{tokens === 0 ? '' : `${formatCompact(tokens)} tokens`}</span>
        <span class="number">{cost === null ? '' : `${isPart ? '>' : ''}${dollarText(cost)}`}</span>
      </a>
    </li>
  );
}
