/** Finding traces: a sentence and a chart about the time that is looked at, and the traces, newest first. */
import './traces.css';
import type { FoundTrace, RankedTrace } from '../../../src/common/http-answers.ts';
import { signal } from '@preact/signals';
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { replaceParameters, navigate, pushParameters, currentLocation, formatUrl } from '../../router.ts';
import { ApiError, streamJsonLines } from '../../api.ts';
import { focusSearchBox, useSearchBox } from '../../search-box/search-box.tsx';
import { pluralize, formatDuration, toNs } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { lazy } from '../../shared/lazy.tsx';
import { getNodeUrl } from '../../proxy-path.ts';
import { settings } from '../../settings.ts';
import { copyToClipboard, showToast } from '../../shell/clipboard.ts';
import { buildGroupsLink } from '../groups/group-link.ts';
import { barWidths } from './bar-widths.ts';
import { ChangedLines } from './changed-lines.tsx';
import { chartTime, lastOf, withLast } from './last.ts';
import { ListHead, orderNow, orders } from './list-head.tsx';
import { Overview } from './overview.tsx';
import { getServiceColor } from '../../colors.ts';
import { useTrace } from '../../trace/use-trace.ts';
import { summarizeFailure } from '../../trace/failure-cause.ts';
import { summarizeBottleneck } from '../../trace/trace-summary.ts';
import { tookNs } from './took.ts';
import { QueryMistake } from './query-mistake.tsx';
import { reachText } from './reach.ts';
import {
  columnsIn,
  countedQuery,
  cursor,
  inOrder,
  retrySearch,
  type Search,
  searchFurther,
  startSearch,
  type Wanted,
} from './search.ts';
import { useSlowness } from './slowness.ts';
import { type ListedSpan, listedSpans, spanLink } from './single-spans.ts';
import { BeginTime, ColumnNames, columnStyle, ColumnTexts, type RowProps, TraceRow } from './trace-row.tsx';
import type { Histogram } from '../../charts/heatmap-grid.ts';
import { type RequestState, useRequest } from '../../shared/use-request.ts';
import { useSearch } from './use-search.ts';

/** Most people never see them. */
const Misspelt = lazy(async () => (await import('./misspelt.tsx')).Misspelt);
const ArchiveOffer = lazy(async () => (await import('./archive-offer.tsx')).ArchiveOffer);
const FirstRun = lazy(async () => (await import('../send/send.tsx')).FirstRun);

/** Ids of traces to compare, at most two. */
const marked = signal<readonly string[]>([]);
const hasPreview = signal(false);

/** A link can bring columns of its own. */
function wantedNow(): Wanted {
  const {
    q = '',
    from = null,
    to = null,
    over = null,
    upTo = null,
    columns,
    as,
    archive,
  } = currentLocation.value.parameters;
  const shown = { order: orderNow(), columns: columns ?? settings.value.columns, isSpans: as === 'spans' };
  const isArchive = archive === 'true' && shown.order === 'newest';
  return { q, from, to, over, upTo, ...shown, ...(isArchive ? { isArchive } : {}) };
}

/** A trace, or a single span of it. */
interface Row {
  readonly trace: RankedTrace;
  readonly listed: ListedSpan | null;
}

const linkOf = ({ trace, listed }: Row): string => (listed === null ? `/ui/trace/${trace.traceId}` : spanLink(listed));

export function TracesView() {
  const wanted = wantedNow();
  const { q, from, to, isSpans = false } = wanted;
  const now = useSearch(wanted);
  useSearchBox({
    label: 'Search for traces, for example service:checkout error >200ms',
    text: q,
    isQuery: true,
    onEnter: (text) => {
      if (text === q) startSearch(wanted);
      // `last:` is about now.
      else pushParameters({ q: text || null, ...(lastOf(text) === null ? {} : { from: null, to: null }) });
    },
  });
  const chart = useChart(wanted, now?.askedMs);
  const { histogram } = chart;
  const order = orderNow();
  const rows = useMemo((): readonly Row[] => {
    if (now === null) return [];
    if (isSpans) return listedSpans(now).map((listed) => ({ trace: listed.trace, listed }));
    return inOrder(now.traces, order).map((trace) => ({ trace, listed: null }));
  }, [now?.traces, now?.end, order, isSpans]);
  const slowness = useSlowness(isSpans ? null : now);
  const columns = useMemo(() => columnsIn(wanted), [wanted.columns]);
  const widthOf = useMemo(
    () => barWidths(rows.map(({ trace, listed }) => Number((listed?.span ?? trace).durationNs))),
    [rows],
  );
  const last = lastOf(q);
  const at = Math.min(cursor.value, rows.length - 1);
  const current = rows[at];
  const list = useRef<HTMLOListElement>(null);
  const select = (row: number): void => {
    if (row >= rows.length) searchFurther();
    cursor.value = Math.min(Math.max(row, 0), rows.length - 1);
    list.current?.children[cursor.value]?.scrollIntoView({ block: 'nearest' });
  };
  // Who comes back from a trace sees its row.
  useEffect(() => {
    if (cursor.peek() > 0) list.current?.children[cursor.peek()]?.scrollIntoView({ block: 'center' });
  }, []);
  const mark = (id: string): void => {
    const others = marked.peek().filter((one) => one !== id);
    marked.value = others.length < marked.peek().length ? others : [...others, id].slice(-2);
  };
  const compare = (): void => {
    const [a, b] = marked.peek();
    if (a === undefined || b === undefined) showToast('Mark two traces first: x');
    else navigate(`/ui/compare/${a}/${b}`);
  };
  useRowShortcuts(at, select, {
    open: () => {
      if (current !== undefined) navigate(linkOf(current));
    },
    mark: () => {
      if (current !== undefined) mark(current.trace.traceId);
    },
    singleSpans: () => replaceParameters({ as: isSpans ? null : 'spans' }),
    compare,
    preview: () => (hasPreview.value = !hasPreview.peek()),
    ...(hasPreview.value ? { up: () => (hasPreview.value = false) } : {}),
    groupBy: () => navigate(buildGroupsLink('service', wanted)),
    resume: () => startSearch(wanted),
    copyLink: () => {
      const { parameters } = currentLocation.peek();
      // Whoever opens the link later sees the same time, and not the last hour of then.
      const times =
        histogram === null || now === null || to !== null
          ? {}
          : { ...(last === null ? {} : { q: withLast(q, null), from: toNs(histogram.fromMs) }), to: toNs(now.askedMs) };
      const shown = wanted.columns === '' ? {} : { columns: wanted.columns };
      const link = formatUrl({ path: '/ui/', parameters: { ...parameters, ...times, ...shown } });
      void copyToClipboard(getNodeUrl() + link, `the link to these ${isSpans ? 'spans' : 'traces'}`);
    },
  });
  const error = now?.error ?? null;
  if (error instanceof ApiError && error.position !== null)
    return (
      <div class="page">
        <QueryMistake query={q} error={error} />
      </div>
    );
  const hasExpired = now?.end?.expired === true;
  const isEverything = [q, from, to, wanted.over, wanted.upTo].every((value) => value === null || value === '');
  if (isEverything && error === null && now?.traces.length === 0 && now.end?.next === null && !hasExpired)
    return <FirstRun />;
  const previewed = hasPreview.value ? current?.trace : undefined;
  return (
    <div class="page traces">
      {isEverything ? <ChangedLines /> : null}
      <Overview
        histogram={histogram}
        isOld={chart.isOld}
        wanted={wanted}
        search={now}
        hasFailed={chart.error !== null || error !== null}
      />
      {chart.error === null || error !== null ? null : <ErrorMessage error={chart.error} retry={chart.retry} />}
      {marked.value.length === 0 ? null : (
        <p>
          {marked.value.length === 1 ? (
            <>
              One trace is marked. Mark another one to compare them: <kbd>x</kbd>
            </>
          ) : (
            <button onClick={compare}>
              compare the two marked traces <kbd aria-hidden="true">b</kbd>
            </button>
          )}
        </p>
      )}
      <ListHead wanted={wanted} now={now} order={order} refresh={() => startSearch(wanted)} />
      <div class="listed">
        <div class={isSpans ? 'rows spans' : 'rows'}>
          {columns.length === 0 || rows[0] === undefined ? null : (
            <ColumnNames columns={columns} startNs={(rows[0].listed?.span ?? rows[0].trace).startNs} />
          )}
          <ol
            ref={list}
            class="found"
            style={columnStyle(columns)}
            aria-label={`${isSpans ? 'Spans' : 'Traces'}, ${orders[order]}`}
          >
            {rows.map(({ trace, listed }, row) => {
              const { traceId } = trace;
              const common = { widthOf, isCurrent: row === at, isMarked: marked.value.includes(traceId), columns };
              return listed === null ? (
                <TraceRow key={traceId} trace={trace} slowness={slowness.get(traceId)} {...common} />
              ) : (
                <SpanRow key={`${traceId} ${listed.span.spanId}`} listed={listed} {...common} />
              );
            })}
          </ol>
        </div>
        {previewed === undefined ? null : <Preview trace={previewed} />}
      </div>
      {error === null ? (
        <Foot now={now} rows={rows.length} />
      ) : (
        <div class="in-sight">
          <ErrorMessage error={error} retry={retrySearch} />
        </div>
      )}
    </div>
  );
}

function Foot({ now, rows }: { readonly now: Search | null; readonly rows: number }) {
  if (now === null) return null;
  const { end, traces, isAsking, wanted } = now;
  if (end === null || (isAsking && traces.length > 0)) return <p class="quiet appears">Searching</p>;
  return (
    <p class="quiet">
      {reachText(now, rows, settings.value.zone)}{' '}
      {end.next === null ? null : <button onClick={searchFurther}>search further back</button>}{' '}
      {end.expired === true && wanted.isArchive !== true && wanted.order === 'newest' ? (
        <ArchiveOffer wanted={wanted} />
      ) : null}{' '}
      {traces.length === 0 && end.next === null ? (
        <>
          <Misspelt query={now.wanted.q} />{' '}
          <button onClick={focusSearchBox}>
            change the query <kbd aria-hidden="true">/</kbd>
          </button>
        </>
      ) : null}
    </p>
  );
}

/** People who go through the list quickly do not read each trace. */
const waitMs = 150;

/** The selected trace beside the list: which services took part at which time, and where the time went. */
function Preview({ trace }: { readonly trace: FoundTrace }) {
  const { traceId, startNs, durationNs, root, spans, errors, services } = trace;
  const { loaded, error } = useTrace(traceId, { delayMs: waitMs });
  const length = Math.max(1, Number(durationNs));
  return (
    <aside class="preview" aria-label="Preview">
      <h2>
        <bdi>{root === null ? traceId : `${root.service} ${root.name}`}</bdi>
      </h2>
      <p class="quiet">
        {formatDuration(tookNs(trace))}, {pluralize(spans, 'span')},{' '}
        <span class={errors > 0 ? 'error' : ''}>{errors > 0 ? `✕ ${pluralize(errors, 'error')}` : 'no errors'}</span>
      </p>
      {loaded === null || loaded.failure === null ? null : <p>{summarizeFailure(loaded.trace, loaded.failure)}</p>}
      <p class="where">{loaded === null ? error?.message : summarizeBottleneck(loaded.trace, loaded.path).text}</p>
      <ul>
        {services.map(([name, from, took]) => (
          <li key={name}>
            <bdi>{name}</bdi>
            <span class="number">{formatDuration(Number(took))}</span>
            <i
              style={{
                'margin-left': `${Math.min(99, (100 * Number(BigInt(from) - BigInt(startNs))) / length)}%`,
                width: `${(100 * Number(took)) / length}%`,
                background: getServiceColor(name),
              }}
            />
          </li>
        ))}
      </ul>
      <p class="quiet">
        <kbd>Enter</kbd> open <kbd>x</kbd> mark <kbd>Space</kbd> close
      </p>
    </aside>
  );
}

/** A span in a list: when, what, how long, and whether it failed. */
function SpanRow({ listed, widthOf, isCurrent, isMarked, columns }: RowProps & { readonly listed: ListedSpan }) {
  const { service, name, startNs, durationNs, failed } = listed.span;
  const took = Number(durationNs);
  return (
    <li class={isMarked ? 'marked' : ''} {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <a href={spanLink(listed)}>
        <BeginTime startNs={startNs} zone={settings.value.zone} />
        <span class="what">
          <span class="quiet">
            <bdi>{service || 'unknown service'}</bdi>
          </span>{' '}
          <bdi>{name || '(no name)'}</bdi>
        </span>
        <ColumnTexts columns={columns} values={listed.span.columns} />
        <span class="number">{formatDuration(took)}</span>
        <span
          class="strip"
          aria-hidden="true"
          style={{ width: `${100 * widthOf(took)}%`, background: getServiceColor(service) }}
        />
        <span class="error">{failed ? '✕ failed' : ''}</span>
        {isMarked ? <span class="spoken">its trace is marked</span> : null}
      </a>
    </li>
  );
}

// The chart of the page Traces: what it counts, and for which query.

interface Counted {
  readonly queryKey: string;
  readonly histogram: Histogram;
}

interface Chart extends Omit<RequestState<Counted>, 'value'> {
  /** null: there is none yet. */
  readonly histogram: Histogram | null;
  /** The histogram is of the query before. */
  readonly isOld: boolean;
}

/** Asked for anew with each list. `askedMs`: when that was. */
function useChart(wanted: Wanted, askedMs: number | undefined): Chart {
  const { from, to } = wanted;
  const q = countedQuery(wanted);
  const queryKey = JSON.stringify([q, from, to]);
  const { value, ...answer } = useRequest<Counted>(`${queryKey} ${askedMs}`, async (stop, takePart) => {
    let found: Histogram | null = null;
    const asked = { ...chartTime({ q, from, to }) };
    for await (const line of streamJsonLines('/api/v1/traces/histogram', asked, stop)) {
      found = line as Histogram;
      if (found.isPart === true) takePart({ queryKey, histogram: found });
    }
    if (found === null || found.isPart === true)
      throw new ApiError('no-answer', 'The answer of this node broke off: try again.');
    return { queryKey, histogram: found };
  });
  return { ...answer, histogram: value?.histogram ?? null, isOld: value !== null && value.queryKey !== queryKey };
}
