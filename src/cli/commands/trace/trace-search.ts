/** `quorate trace search`: prints the traces that match a query as they are found. */
import { pluralize } from '../../../common/format.ts';
import type { TraceOverview } from '../../../common/api-types.ts';
import { hasGap, isArchivedGap, isUndecidedGap, listFaults } from '../../../common/gaps.ts';
import { groupOrderNames } from '../../../common/group-orders.ts';
import { nsPerMs } from '../../../common/units.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { parseCount, createBooleanSetting, createChoiceSetting } from '../../../config/flag-values.ts';
import { ConfigError, InvalidValue, defineSettings } from '../../../config/settings.ts';
import { formatGapWarning, isFailureGap, listFailureGaps, omitCellGaps } from '../../output/gap-report.ts';
import { promptUser } from '../../output/prompt.ts';
import { CommandError, getArgumentValues, formatDocsCommand } from '../../command.ts';
import { type ClientSettings, defineClientCommand } from '../../client/client-command.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { reportQueryError, defaultTableWidth } from './query-error.ts';
import { consistencySetting, jsonLinesSetting, archiveSetting } from './query-settings.ts';
import { reportRangeSettings, resolveReportRange, toBoundMs } from './report-range.ts';
import {
  type Histogram,
  renderHistogram,
  SearchTable,
  abbreviateTraceId,
  type SearchTableOptions,
} from './search-table.ts';
import { formatJsonLine, sanitizeForTerminal, shouldUseColor } from '../../output/terminal-text.ts';
import { printArchiveScanEstimate } from './archive-estimate.ts';
import { showGroups } from './trace-groups.ts';
import { showTrace } from './trace-get.ts';
import { formatQueryString, type SearchParameters, TracePager } from '../../client/trace-pages.ts';

/** How long the first row waits for the histogram, which is printed above it. */
const histogramTimeoutMs = 300;

const examples = `Examples:
  quorate trace search                                the newest traces
  quorate trace search service:checkout error         traces with a failed span in this service
  quorate trace search service:checkout '>200ms'      quote > to protect it from the shell
  quorate trace search 'operation:"GET /cart"'        wrap double quotes in single quotes
  quorate trace search '*=4711'                       any attribute with this value
  quorate trace search service:checkout --sort longest --range yesterday
  quorate trace search user.id=4711 --from 2026-03-01

To count or measure the matches instead of listing them, use \`quorate trace aggregate\`:
  quorate trace aggregate root --measure p95 --by tenant.id

See ${formatDocsCommand('search')} for the query language.`;

export const searchSettings = defineSettings({
  limit: {
    kind: 'scalar',
    placeholder: 'NUMBER',
    description: 'Maximum number of traces (or groups, with --by) to show.',
    parse: (text) => parseCount(text, { min: 1, max: 1_000_000 }),
    default: '20',
    disabledBy: 'all',
  },
  by: {
    kind: 'scalar',
    placeholder: 'KEY',
    description:
      'Counts the matching spans, grouped by an attribute or by `service`, `version`, `operation`, `to` (the destination of a call), `kind` or `status`. Covers the last hour by default.',
    parse: (text) =>
      text.trim() === ''
        ? new InvalidValue('is empty. Use a field such as service, or an attribute such as tenant.id')
        : text,
    default: '<none>',
  },
  sort: createChoiceSetting(
    groupOrderNames,
    'calls',
    'Sorts the --by groups by this measure, highest first. Without --by, `longest` lists the longest traces instead of the newest.',
  ),
  all: createBooleanSetting('Shows all matching traces, ignoring --limit.'),
  archive: archiveSetting,
  ...reportRangeSettings,
  to: { ...reportRangeSettings.to, description: 'End of the time range, in the same format as --from.' },
  json: jsonLinesSetting,
  ...connectionSettings,
  consistency: consistencySetting,
});

export const traceSearch = defineClientCommand({
  command: 'search [query..]',
  describe: 'Search for traces',
  args: { query: 'Search query; omit it to show the newest traces' },
  settings: searchSettings,
  epilogue: examples,
  run: async (flags, argv) => {
    const query = getArgumentValues(argv, 'query').join(' ');
    const settings = flags.all ? { ...flags, limit: Number.POSITIVE_INFINITY } : flags;
    const { consistency, archive } = settings;
    const { from, to } = resolveReportRange(settings);
    const groupParameters = { q: query, from, to, consistency, archive };
    if (settings.by !== null) {
      await showGroups(settings.by, groupParameters, settings).catch((error: unknown) =>
        reportQueryError(query, error),
      );
      return;
    }
    // A search includes the end of its range, which for a calendar range is the start of the next one.
    const lastTime = settings.range === null || to === null ? to : String(BigInt(toBoundMs(to)) * nsPerMs - 1n);
    const parameters = { ...groupParameters, to: lastTime, order: getTraceOrder(settings) };
    const pager = new TracePager(settings.url, parameters);
    const bar = new ProgressBar();
    bar.clearOnInterrupt();
    try {
      if (archive === 'true') await printArchiveScanEstimate(settings.url, parameters);
      await (settings.json ? printJson(pager, settings, bar) : browseResults(pager, { settings, parameters, bar }));
    } catch (error) {
      bar.clear();
      reportQueryError(query, error);
    }
    for (const warning of pager.warnings) process.stderr.write(`${sanitizeForTerminal(warning)}\n`);
    const failure = formatGapWarning(listFailureGaps(omitCellGaps(pager.gaps), archive), 'time range');
    if (failure !== null) throw new CommandError(`the result is incomplete. ${failure}`);
    if (pager.isRankingIncomplete)
      throw new CommandError(
        'the result is incomplete. The search timed out, so longer traces may exist: narrow the time range',
      );
  },
});

type SearchSettings = ClientSettings<typeof searchSettings>;

/** Returns the `order` parameter of the search. Throws ConfigError. */
function getTraceOrder({ sort }: SearchSettings): 'longest' | null {
  if (sort === 'calls') return null;
  if (sort !== 'longest')
    throw new ConfigError('--sort requires --by, for example --by service. Only `longest` also sorts traces');
  return sort;
}

/** Yields the next traces, and shows a status line on stderr while the search continues without results. */
async function* fetchWithProgress(
  pager: TracePager,
  settings: SearchSettings,
  bar: ProgressBar,
): AsyncGenerator<TraceOverview> {
  const onContinue = (): void => {
    if (pager.isArchiveNext) bar.showStatus('searching the archive');
    else if (pager.searchedBackToMs !== null)
      bar.showStatus(`searched back to ${formatShortTime(pager.searchedBackToMs, settings['time-zone'])}`);
  };
  for await (const trace of pager.fetchNext(settings.limit, onContinue)) {
    bar.clear();
    yield trace;
  }
  bar.clear();
}

async function printJson(pager: TracePager, settings: SearchSettings, bar: ProgressBar): Promise<void> {
  const generateLines = async function* (): AsyncGenerator<string> {
    for await (const trace of fetchWithProgress(pager, settings, bar)) yield formatJsonLine(trace);
  };
  if (!(await printAll(generateLines()))) return;
  // Written to stderr, because programs parse stdout.
  if (
    pager.hasMore ||
    pager.gaps.some(isArchivedGap) ||
    pager.gaps.some(isUndecidedGap) ||
    hasGap(pager.gaps, 'lost', 'unreplicated')
  )
    process.stderr.write(`${describeCoverage(pager, settings)}${pager.hasMore ? moreHint : ''}\n`);
}

interface BrowseOptions {
  readonly settings: SearchSettings;
  readonly parameters: SearchParameters;
  readonly bar: ProgressBar;
}

/** Prints a page. On a terminal, then prompts for a trace to open or for the next page, until the user quits. */
async function browseResults(pager: TracePager, { settings, parameters, bar }: BrowseOptions): Promise<void> {
  const { url, consistency } = settings;
  const width = process.stdout.columns ?? defaultTableWidth;
  const isInteractive = process.stdin.isTTY && process.stdout.isTTY;
  const options = {
    width,
    color: shouldUseColor(process.stdout),
    isCompact: isInteractive,
    timeZone: settings['time-zone'],
  };
  const table = new SearchTable(options);
  const traces: TraceOverview[] = [];
  const histogramController = new AbortController();
  const histogramLinePromise =
    settings.archive === 'true'
      ? null
      : fetchHistogram(url, parameters, { ...options, signal: histogramController.signal });

  const renderPage = async function* (): AsyncGenerator<string> {
    let isFirstRow = true;
    for await (const trace of fetchWithProgress(pager, settings, bar)) {
      if (isFirstRow) {
        const timer = setTimeout(() => histogramController.abort(), histogramTimeoutMs);
        const line = traces.length === 0 ? await histogramLinePromise : null;
        clearTimeout(timer);
        yield `${line === null ? '' : `${line}\n\n`}${table.renderHeader()}\n`;
      }
      isFirstRow = false;
      traces.push(trace);
      yield `${table.renderRow(traces.length, trace)}\n`;
    }
    const result =
      traces.length === 0 && !pager.gaps.some(isFailureGap)
        ? describeEmptyResult(parameters)
        : `\n${pluralize(traces.length, 'trace')}.`;
    yield `${result} ${describeCoverage(pager, settings)}${pager.hasMore && !isInteractive ? moreHint : ''}\n`;
  };

  const isPrinted = await printAll(renderPage()).finally(() => histogramController.abort());
  if (!isPrinted || !isInteractive || traces.length === 0) return;
  for (;;) {
    const input = await promptUser(
      pager.hasMore
        ? 'Row number to open a trace, Enter for more, q to quit: '
        : 'Row number to open a trace, Enter to quit: ',
    );
    const isNextPageRequested = input === '' || input === 'm';
    if (input === null || input === 'q' || (isNextPageRequested && !pager.hasMore)) return;
    if (isNextPageRequested) {
      await printAll(renderPage());
      continue;
    }
    const selectedTrace =
      traces[Number(input) - 1] ??
      traces.find(({ traceId }) => abbreviateTraceId(traceId) === `…${input.replace('…', '')}`);
    try {
      if (selectedTrace === undefined) throw new CommandError(`Enter a number from 1 to ${traces.length}.`);
      await showTrace(url, { traceId: selectedTrace.traceId, consistency, format: 'tree' });
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      process.stdout.write(`${error.message}\n`);
    }
    process.stdout.write('\n');
  }
}

/** Describes how much of the time range was searched. */
function describeCoverage(pager: TracePager, settings: SearchSettings): string {
  if (pager.isRankingIncomplete) return 'The search timed out.';
  const { searchedBackToMs, hasMore, isArchiveNext, gaps } = pager;
  const skippedFiles = listFaults(gaps);
  if (skippedFiles.length > 0) return `The search skipped ${pluralize(skippedFiles.length, 'archive file')}.`;
  if (isArchiveNext) return 'The archive may have older traces.';
  if (searchedBackToMs !== null) return `Searched back to ${formatShortTime(searchedBackToMs, settings['time-zone'])}.`;
  if (gaps.length > 0) return formatGapWarning(gaps, 'time range') ?? '';
  return hasMore ? 'More results are available.' : 'Searched the whole time range.';
}

const moreHint = ' Use --all or a higher --limit to see more.';

function describeEmptyResult({ q, from, to }: SearchParameters): string {
  const rangeHint = from === null && to === null ? '' : ' or a wider time range';
  return q === ''
    ? `No traces found. Try ${rangeHint === '' ? '`quorate cluster status` to check that the cluster is healthy' : 'a wider time range'}.`
    : `No trace matches. Try fewer conditions${rangeHint}, or run \`quorate services\` to list service names.`;
}

/** Returns the rendered histogram, or null if the request fails or is too slow. The table does not depend on it. */
async function fetchHistogram(
  url: string,
  { q = null, from = null, to = null }: SearchParameters,
  { signal, ...options }: SearchTableOptions & { readonly signal: AbortSignal },
): Promise<string | null> {
  try {
    const path = `/api/v1/traces/histogram${formatQueryString({ q, from, to })}`;
    const histogram = (await fetchJson(url, path, { signal })) as Histogram;
    return renderHistogram(histogram, options);
  } catch {
    return null;
  }
}
