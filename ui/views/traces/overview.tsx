/** What there is, above the list of traces: a sentence, how far back it looks, and all of it by time and duration. */
import { useMemo } from 'preact/hooks';
import { replaceParameters, navigate, pushParameters } from '../../router.ts';
import { formatDurationRange, type Histogram, sumHistogram, trimEmptySteps } from '../../charts/heatmap-grid.ts';
import { type HeatmapArea, Heatmap, type HeatmapDot } from '../../charts/heatmap.tsx';
import { toMs, toNs } from '../../format.ts';
import { lazy } from '../../shared/lazy.tsx';
import { TimeRangePicker } from '../../shared/time-range-picker.tsx';
import { periodPresets as periods, parseLengthMs, defaultPreset } from '../../shared/period.ts';
import { settings } from '../../settings.ts';
import { showToast } from '../../shell/clipboard.ts';
import { durationsIn, headline, lengths } from './headline.ts';
import { isAboutTraces, lastOf, listTime, withLast } from './last.ts';
import type { RankedTrace } from '../../../src/common/http-answers.ts';
import { getJson } from '../../api.ts';
import { countedQuery, type Search, type Wanted } from './search.ts';
import { spanLink } from './single-spans.ts';
import { serviceIn } from './service-in.ts';
import { spanHeadline } from './span-headline.ts';
import { tookNs } from './took.ts';
import { type Group, isWhyOpen, useExplanation, WhySentence } from './why.tsx';

const WhyTable = lazy(async () => (await import('./why-table.tsx')).WhyTable);
const Releases = lazy(async () => (await import('./releases.tsx')).Releases);

/** Fewer steps would make very wide cells. */
const stepsMin = 6;
/** Fewer have something in common by chance. */
const failedMin = 4;
/** A twentieth of fewer is too few, too. */
const slowMin = 80;

export interface OverviewProps {
  readonly histogram: Histogram | null;
  /** The histogram is of the query before. */
  readonly isOld: boolean;
  readonly wanted: Wanted;
  readonly search: Search | null;
  /** What is not there does not come any more. */
  readonly hasFailed: boolean;
}

export function Overview({ histogram, isOld, wanted, search, hasFailed }: OverviewProps) {
  const { q, from, to, isSpans = false } = wanted;
  const chosen = durationsIn(wanted);
  const durations = formatDurationRange(chosen);
  const last = lastOf(q);
  const anyTime = { from: null, to: null };
  const setLast = (length: string | null): void => replaceParameters({ q: withLast(q, length) || null, ...anyTime });
  // The chart shows the last hour then.
  const isAnyTime = last === null && from === null && to === null;
  // A new cluster has nothing to show for most of the hour that nobody asked for.
  const isUsual = last === null && from === null;
  // Once for each answer: if a minute began meanwhile, the columns would move under the reader's hands.
  const shown = useMemo(
    () =>
      histogram !== null && isWhole(histogram) && isUsual ? trimEmptySteps(histogram, stepsMin, Date.now()) : histogram,
    [histogram, isUsual],
  );
  const dots = useMemo(() => (shown === null || search === null ? [] : dotsIn(shown, search)), [shown, search]);
  const isShort = shown !== null && shown.sample === undefined && shown.fromMs !== histogram?.fromMs;
  const firstMs = isShort ? shown.fromMs + shown.stepMs * shown.counts.findIndex((count) => count > 0) : null;
  const { zone } = settings.value;
  const isDone = !isOld && histogram?.isPart !== true;
  const sentence = (isSpans ? spanHeadline : headline)({
    wanted,
    histogram: isDone ? histogram : null,
    search,
    hasFailed,
    firstMs,
    zone,
  });
  const failedOnly = isDone && histogram !== null ? failedAmong(histogram, wanted) : null;
  // The list comes first.
  const isReady = isDone && histogram !== null && search?.end != null && search.traces.length > 0;
  const why = useExplanation(wanted, isReady ? groupsIn(histogram, wanted) : []);
  const service = serviceIn(q);
  const choose = (area: HeatmapArea): void =>
    pushParameters({
      q: withLast(q, null) || null,
      // The first column can begin before the time that somebody gave.
      from: toNs(Math.max(area.fromMs, from !== null && /^\d+$/.test(from) ? toMs(from) : 0)),
      to: toNs(area.toMs),
      over: area.over === null ? null : String(area.over),
      upTo: area.upTo === null ? null : String(area.upTo),
    });
  const open = (cell: HeatmapArea): void =>
    void newestIn(wanted, cell).then(
      (address) => (address === null ? showToast('This trace is not there any more.') : navigate(address)),
      (error: unknown) => showToast(String(error)),
    );
  return (
    <>
      <header>
        <div class="said">
          <h1 class="sentence">{sentence}</h1>
          {failedOnly === null ? null : (
            <button class="bare" onClick={() => replaceParameters({ q: failedOnly })}>
              Show those that failed
            </button>
          )}
          {why === null ? null : <WhySentence {...why} />}
        </div>
        <div role="group" aria-label="Which time and durations">
          {durations === '' ? null : (
            <button
              aria-pressed="true"
              title="Show all durations"
              onClick={() => replaceParameters({ over: null, upTo: null })}
            >
              {durations} <span aria-hidden="true">✕</span>
            </button>
          )}
          {from === null && to === null ? null : <button onClick={() => replaceParameters(anyTime)}>any time</button>}
          {Object.entries(lengths).map(([length, words]) => (
            <button
              key={length}
              aria-pressed={(isAnyTime ? defaultPreset : last) === length}
              onClick={() => setLast(length === defaultPreset ? null : length)}
            >
              {words}
            </button>
          ))}
          <TimeRangePicker
            displayed={{ from, to, lengthMs: parseLengthMs(last ?? defaultPreset) ?? periods[defaultPreset].ms }}
            onSelect={(range) => pushParameters({ q: withLast(q, null) || null, ...anyTime, ...range })}
          />
        </div>
      </header>
      {shown === null || (dots.length === 0 && isWhole(shown) && shown.counts.every((count) => count === 0)) ? (
        <div class="no-chart" />
      ) : (
        <div class={isOld ? 'old' : ''} inert={isOld}>
          <Heatmap
            histogram={shown}
            dots={dots}
            unit={!isSpans && isAboutTraces(q) ? 'trace' : 'matching span'}
            label={`${sentence} By time and duration. Enter opens the newest trace of a cell, Shift and arrow keys choose an area.`}
            selectedRange={chosen}
            onOpen={open}
            onSelect={choose}
          >
            {service === null ? null : (
              <Releases
                service={service}
                fromMs={shown.fromMs}
                toMs={shown.fromMs + shown.stepMs * shown.counts.length}
              />
            )}
          </Heatmap>
        </div>
      )}
      {!isWhyOpen() ? null : why === null ? (
        <p class="quiet appears">Comparing some of these traces with others</p>
      ) : (
        <WhyTable key={JSON.stringify(why.asked)} {...why} wanted={wanted} />
      )}
    </>
  );
}

/** All spans of the chart were looked at. */
const isWhole = ({ sample, searchedTo }: Histogram): boolean => sample === undefined && searchedTo === null;

/** A sample can lack what is rare, and the list has it. */
function dotsIn(histogram: Histogram, { traces }: Search): HeatmapDot[] {
  if (isWhole(histogram)) return [];
  const { fromMs, stepMs, counts } = histogram;
  return traces
    .map((trace) => {
      const { traceId, rankNs, matching: [span] = [] } = trace;
      if (span === undefined) return { traceId, atMs: toMs(rankNs), durationNs: Math.max(1, tookNs(trace)) };
      return { traceId, atMs: toMs(span.startNs), durationNs: Number(span.durationNs) };
    })
    .filter(({ atMs }) => atMs >= fromMs && atMs < fromMs + stepMs * counts.length);
}

/** The query for the failed traces that the sentence counts; null: there are none, or no others. */
function failedAmong(histogram: Histogram, wanted: Wanted): string | null {
  const [count, failed] = sumHistogram(histogram, durationsIn(wanted));
  const q = countedQuery(wanted);
  // Conditions in braces are about one span each, and `error` must be one of the first.
  const isPlain = (wanted.isSpans === true ? !/\bor\b/.test(q) : isAboutTraces(q)) && !q.includes('{');
  return failed > 0 && failed < count && isPlain ? `${q} error`.trim() : null;
}

/** The traces that are worth an explanation, the most wanted first. */
function groupsIn(histogram: Histogram, wanted: Wanted): Group[] {
  const groups: Group[] = [];
  const chosen = durationsIn(wanted);
  const [count, failed] = sumHistogram(histogram, { over: null, upTo: null });
  if (formatDurationRange(chosen) !== '')
    groups.push({
      id: 'chosen',
      name: `those ${formatDurationRange(chosen)}`,
      parameters: { ...chosen, alike: 'true' },
    });
  else if (count >= slowMin) groups.push({ id: 'slow', name: 'slow traces', parameters: { slow: 'true' } });
  if (failed >= failedMin && failed < count)
    groups.push({ id: 'failed', name: 'failed traces', hasFailed: true, parameters: { failed: 'true' } });
  if (withLast(wanted.q, null) !== '') {
    const hasFailed = /(?:^|[\s{(])error(?=$|[\s})])/.test(wanted.q);
    const found: Group = {
      id: 'found',
      hasFailed,
      name: wanted.isSpans === true ? 'the traces of these spans' : 'the traces below',
      parameters: { alike: 'true' },
    };
    // Who asks for slow traces, or for failures, wants to know why they are slow, or fail.
    if (hasFailed || /(?:^|[\s{(]|trace)[<>]=?\d/.test(wanted.q)) groups.unshift(found);
    else groups.push(found);
  }
  return groups;
}

// What a click on the chart opens.

/** The address of the newest trace or span in a part of the chart; null: it has none. */
async function newestIn(wanted: Wanted, area: HeatmapArea): Promise<string | null> {
  const { over, upTo } = area;
  const q = countedQuery({ ...wanted, q: withLast(wanted.q, null) });
  const parameters = {
    ...listTime({ q, from: toNs(area.fromMs), to: toNs(area.toMs) }),
    over,
    upTo,
    limit: 1,
    matching: 1,
  };
  const { traces } = await getJson<{ traces: readonly RankedTrace[] }>('/api/v1/traces', parameters);
  const [trace] = traces;
  if (trace === undefined) return null;
  const [span] = trace.matching ?? [];
  return wanted.isSpans === true && span !== undefined ? spanLink({ trace, span }) : `/ui/trace/${trace.traceId}`;
}
