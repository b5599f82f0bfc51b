/** The story view: the traces of a search in chronological order, such as a conversation or the history of an order. */
import './story.css';
import { useRef, useState } from 'preact/hooks';
import type { TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { navigate, currentLocation, formatUrl } from '../../router.ts';
import { getJson } from '../../api.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { pluralize } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { fetchTracesUsage, describeCost } from '../../trace/agents/cost.tsx';
import { describeRewrite, describeTokens } from '../../trace/agents/run-summary.ts';
import { summarizeStory, getTimeRange, sumStoryTokens, summarizeTurn, type StoryTrace } from './turn-summary.ts';
import { buildTraceLink, TurnRow } from './turn-row.tsx';
import { useRowSelection } from '../../shared/use-row-selection.ts';

export function StoryView() {
  const { q = '', from, to } = currentLocation.value.parameters;
  useSearchBox({
    label: 'Tell the story of a search, or paste a trace id',
    text: q,
    isQuery: true,
    onEnter: (text) => navigate(formatUrl({ path: '/ui/story', parameters: text === '' ? {} : { q: text } })),
  });
  return q === '' ? (
    <div class="page">
      <h1 class="sentence">A story has all traces of a search, the oldest first.</h1>
      <p>
        Search for a conversation, an order or a customer in the box at the top: <code>conversation:c-17</code> or{' '}
        <code>order.id=4711</code>.
      </p>
    </div>
  ) : (
    <Story key={`${q} ${from} ${to}`} parameters={{ q, from, to }} />
  );
}

interface StoryProps {
  readonly parameters: { readonly q: string; readonly from: string | undefined; readonly to: string | undefined };
}

function Story({ parameters }: StoryProps) {
  /** The cursor of the page to load, and the traces of earlier pages. */
  const [page, setPage] = useState<{ readonly cursor: string | null; readonly earlierTraces: readonly StoryTrace[] }>({
    cursor: null,
    earlierTraces: [],
  });
  const { value, error, isLoading, retry } = useRequest(page.cursor ?? '', async (signal): Promise<TurnsResponse> => {
    const response = await getJson<TurnsResponse>('/api/v1/turns', { ...parameters, after: page.cursor }, signal);
    return { ...response, turns: [...page.earlierTraces, ...response.turns] };
  });
  const traces = value?.turns ?? [];
  const listRef = useRef<HTMLOListElement>(null);
  const [selectedRow, select] = useRowSelection(listRef, traces.length);
  const listHref = formatUrl({ path: '/ui/', parameters: { q: parameters.q } });
  useRowShortcuts(selectedRow, select, {
    open: () => {
      const trace = traces[selectedRow];
      if (trace !== undefined) navigate(buildTraceLink(trace));
    },
    back: () => navigate(listHref),
  });
  const nextCursor = value?.next ?? null;
  const traceIds = traces.map(({ traceId }) => traceId);
  const usageResult = useRequest(traceIds.join(' '), async (signal) =>
    traceIds.length === 0 ? null : fetchTracesUsage({ traceIds, ...getTimeRange(traces) }, signal),
  ).value;
  const tokens = sumStoryTokens(traces);
  /** Total cost by trace ID. A trace can use several models. */
  const costByTraceId = new Map<string | null, number>();
  for (const entry of usageResult?.usage ?? [])
    if (entry.cost !== null) costByTraceId.set(entry.value, (costByTraceId.get(entry.value) ?? 0) + entry.cost);
  return (
    <div class="page story">
      <h1 class="sentence">
        {value === null
          ? error === null
            ? 'Reading the traces'
            : 'There is no story yet.'
          : traces.length === 0
            ? 'No trace was found.'
            : summarizeStory(traces)}
      </h1>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {tokens.read + tokens.written === 0 ? null : (
        <p>
          It {describeTokens(tokens)}.{' '}
          {usageResult === null ? null : describeCost(usageResult.usage, usageResult.isPartial)}
        </p>
      )}
      {traces.map((trace, index) => {
        const { rewritten: historyRewrite } = summarizeTurn(trace);
        return historyRewrite === null ? null : (
          <p key={trace.traceId} class="warn">
            ! Before turn {index + 1} the history was rewritten: {describeRewrite(historyRewrite)}. The provider’s cache
            ended there, and helped with {pluralize(trace.tokens.cached, 'token')} only.
          </p>
        );
      })}
      {traces.some(({ isPartial }) => isPartial) ? (
        <p class="warn">
          Messages may be missing: an SDK has left out attributes, or a trace is very large, or has partly expired.
        </p>
      ) : null}
      <ol ref={listRef}>
        {traces.map((trace, index) => (
          <TurnRow
            key={trace.traceId}
            trace={trace}
            turn={index + 1}
            cost={costByTraceId.get(trace.traceId) ?? null}
            isCurrent={index === selectedRow}
          />
        ))}
      </ol>
      {nextCursor === null ? null : (
        <button disabled={isLoading} onClick={() => setPage({ cursor: nextCursor, earlierTraces: traces })}>
          {isLoading ? 'Reading' : 'show'} what came later
        </button>
      )}
      {value?.truncated === true ? (
        <p class="warn">The time was not enough to find the oldest traces for sure: add last: or a service.</p>
      ) : null}
      <p>
        <a href={listHref}>The same traces as a list</a>
      </p>
    </div>
  );
}
