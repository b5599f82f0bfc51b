/** The story view: the traces of a search in chronological order, such as a conversation or the history of an order. */
import './story.css';
import { useState } from 'preact/hooks';
import type { TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { navigate, replaceParameters, currentLocation, formatUrl, type UiLocation } from '../../router.ts';
import { getJson, logOnly } from '../../api.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { EmptyState, PageHeader } from '../../shared/layout.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { summarizeStory, isTurn } from './turn-summary.ts';
import { useStoryUsage } from './use-story-usage.ts';
import { buildTraceLink, TurnRow } from './turn-row.tsx';
import { useRowNavigation } from '../../shared/use-row-navigation.ts';
import { GapsLink } from '../../shared/manual-link.tsx';
import { parseGapFields } from '../../../src/common/gap-encoding.ts';
import { isArchivedGap } from '../../../src/common/gaps.ts';
import { parseLastCondition } from '../traces/search-period.ts';

const searchParameterNames = ['q', 'from', 'to', 'over', 'upTo', 'archive'];

export function StoryView() {
  const parameters = Object.fromEntries(
    Object.entries(currentLocation.value.parameters).filter(([name]) => searchParameterNames.includes(name)),
  );
  const { q = '' } = parameters;
  useSearchBox({
    label: 'Search for a conversation or an order, or paste a trace ID',
    text: q,
    isQuery: true,
    onEnter: (text) => navigate(formatUrl({ path: '/ui/story', parameters: text === '' ? {} : { q: text } })),
  });
  return q === '' ? (
    <div class="page">
      <PageHeader title="Story" />
      <EmptyState title="Search for a conversation, an order or a customer">
        <p>
          A story shows the traces of a search in chronological order. For example, enter <code>conversation:c-17</code>{' '}
          or <code>order.id=4711</code> in the search box.
        </p>
      </EmptyState>
    </div>
  ) : (
    <Story key={JSON.stringify(parameters)} parameters={parameters} />
  );
}

function Story({ parameters }: Pick<UiLocation, 'parameters'>) {
  // Without a start, the oldest traces could be anywhere in the archive, so it is searched only on request.
  const hasStart = 'from' in parameters || parseLastCondition(parameters['q'] ?? '') !== null;
  const search = hasStart ? parameters : { ...logOnly, ...parameters };
  /** The earlier pages, merged into one response. Null while the first page is requested. */
  const [earlierPages, setEarlierPages] = useState<TurnsResponse | null>(null);
  const { value, error, isLoading, retry } = useRequest(
    earlierPages?.next ?? '',
    async (signal): Promise<TurnsResponse> => {
      const response = await getJson<TurnsResponse>('/api/v1/turns', { ...search, after: earlierPages?.next }, signal);
      const truncated = response.truncated || earlierPages?.truncated === true;
      return { ...response, truncated, turns: [...(earlierPages?.turns ?? []), ...response.turns] };
    },
    { keepsPrevious: true },
  );
  const traces = value?.turns ?? [];
  const listHref = formatUrl({ path: '/ui/', parameters });
  const { listRef, selectedRow } = useRowNavigation(traces, buildTraceLink, { back: () => navigate(listHref) });
  const nextCursor = value?.next ?? null;
  const { summary: usageSummary, costByTraceId } = useStoryUsage(search, traces, nextCursor !== null);
  const describeResult = (): string => {
    if (value === null) return error === null ? 'Loading traces…' : 'Could not load the traces.';
    if (traces.length > 0) return summarizeStory(traces, nextCursor !== null);
    return value.truncated ? 'No traces were found before the search timed out.' : 'No traces match this search.';
  };
  const turns = traces.filter(isTurn);
  return (
    <div class="page story">
      <PageHeader
        title={describeResult()}
        actions={
          <a class="button" href={listHref}>
            View as trace list
          </a>
        }
      >
        {usageSummary === null ? null : <p class="quiet">{usageSummary}</p>}
      </PageHeader>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {value?.truncated === true ? (
        <p class="notice warn">
          The search timed out or reached its result limit, so traces may be missing. Narrow it with <code>last:</code>{' '}
          or a service.
          <GapsLink />
        </p>
      ) : null}
      {value !== null && parseGapFields(value).some(isArchivedGap) ? (
        <p class="notice warn">
          The archive may have older traces.{' '}
          <button onClick={() => replaceParameters({ archive: 'true' })}>Search the archive</button>
        </p>
      ) : value?.expired === true ? (
        <p class="quiet">Older traces have expired.</p>
      ) : null}
      {traces.some(({ isPartial }) => isPartial) ? (
        <p class="notice warn">
          Messages may be missing, because an SDK dropped attributes or a trace is very large or partly expired.
        </p>
      ) : null}
      <ol ref={listRef} class="turns">
        {traces.map((trace, index) => (
          <TurnRow
            key={trace.traceId}
            trace={trace}
            turn={turns.indexOf(trace) + 1}
            cost={costByTraceId.get(trace.traceId) ?? null}
            isCurrent={index === selectedRow}
          />
        ))}
      </ol>
      {nextCursor === null ? null : (
        <p>
          <button disabled={isLoading} onClick={() => setEarlierPages(value)}>
            {isLoading ? 'Loading…' : 'Load later traces'}
          </button>
        </p>
      )}
    </div>
  );
}
