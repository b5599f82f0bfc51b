/** The conversations of AI agents: what was asked, what failed, and what it cost. */
import './conversations.css';
import { useSignal } from '@preact/signals';
import { useRef, useState } from 'preact/hooks';
import type { UsageAnswer } from '../../../src/common/http-answers.ts';
import { amend, go, place } from '../../address.ts';
import { getJson } from '../../api.ts';
import type { Pointed } from '../../charts/time-chart.tsx';
import { clockText, toMs } from '../../format.ts';
import { useRowKeys } from '../../keys.ts';
import { Failure } from '../../parts/failure.tsx';
import { periodOf } from '../../parts/period.ts';
import { useAnswer } from '../../parts/use-answer.ts';
import { settings } from '../../settings.ts';
import { askConversations, type FoundTraces } from './ask-conversations.ts';
import { Conversation } from './conversation.tsx';
import { agentsQuery, conversationsOf, conversationsSentence, dearestIn } from './conversation-rows.ts';
import { Head, useAgentsBox } from './head.tsx';
import { rowsOf } from './rows.ts';
import { UsageCharts } from './usage-charts.tsx';
import { Notes } from './words.tsx';

export function ConversationsView() {
  const { q = '', failed, sort } = place.value.parameters;
  useAgentsBox('Find what was said, or agent:support');
  const wanted = { q, isFailed: failed !== undefined, isDearest: sort === 'cost' };
  // Each list begins anew.
  return <Conversations key={JSON.stringify([wanted, periodOf(place.value).key])} {...wanted} />;
}

interface ConversationsProps {
  readonly q: string;
  readonly isFailed: boolean;
  /** Those that cost most come first, and not the newest. */
  readonly isDearest: boolean;
}

function Conversations({ q, isFailed, isDearest }: ConversationsProps) {
  const period = periodOf(place.value);
  const used = useAnswer('', (stop) =>
    getJson<UsageAnswer>('/api/v1/usage', { by: 'conversation', ...period.asked() }, stop),
  );
  const sums = rowsOf(used.value?.usage ?? []);
  const [before, setBefore] = useState<FoundTraces | null>(null);
  const only = isDearest ? dearestIn(sums) : '';
  const { value, error, isAsking, retry } = useAnswer<FoundTraces>(
    `${only} ${before?.next}`,
    async (stop, takePart) => {
      // Which ones they are is not known yet.
      if (isDearest && only === '') return { traces: [], next: null, searchedTo: null };
      const asked = { q: `${only} ${agentsQuery(q, isFailed)}`.trim(), ...period.asked() };
      return askConversations(asked, before, { stop, takePart });
    },
  );
  const found = conversationsOf(value?.traces ?? [], sums).filter((row) => !isFailed || row.failed !== null);
  const rows = isDearest ? found.toSorted((a, b) => (b.cost ?? 0) - (a.cost ?? 0) || b.tokens - a.tokens) : found;
  const cursor = useSignal<Pointed | null>(null);
  const [at, setAt] = useState(0);
  const list = useRef<HTMLOListElement>(null);
  const select = (row: number): void => {
    const next = Math.max(0, Math.min(row, rows.length - 1));
    setAt(next);
    list.current?.children[next]?.scrollIntoView({ block: 'nearest' });
  };
  useRowKeys(at, select, {
    open: () => {
      const row = rows[at];
      if (row !== undefined) go(row.href);
    },
    up: () => (q === '' ? go('/ui/') : amend({ q: null })),
  });
  const next = value?.next ?? null;
  // Without prices, tokens decide.
  const most = sums.some(({ cost }) => cost !== null) ? 'most expensive' : 'longest';
  const isReading = isAsking || (isDearest && used.isAsking);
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
                  words: period.words,
                })
        }
      >
        <button class="filter" aria-pressed={isFailed} onClick={() => amend({ failed: isFailed ? null : '1' })}>
          only with failures
        </button>
        <button aria-pressed={isDearest} onClick={() => amend({ sort: isDearest ? null : 'cost' })}>
          {most} first
        </button>
      </Head>
      {error === null ? null : <Failure error={error} retry={retry} />}
      {used.value === null || q !== '' || rows.length === 0 ? null : (
        <UsageCharts answer={used.value} cursor={cursor} only={['cost', 'tokens']} />
      )}
      <ol ref={list} class="conversations">
        {rows.map((row, index) => (
          <Conversation key={row.key} row={row} isCurrent={index === at} />
        ))}
      </ol>
      {next === null ? null : (
        <button disabled={isAsking} onClick={() => setBefore(value)}>
          {isAsking ? 'Reading' : 'show'} older ones
          {value?.searchedTo == null ? '' : `, before ${clockText(toMs(value.searchedTo), settings.value.zone)}`}
        </button>
      )}
      {used.value === null || rows.length === 0 ? null : <Notes kind="conversation" answer={used.value} />}
    </div>
  );
}
