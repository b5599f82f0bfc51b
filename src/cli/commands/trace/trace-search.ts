/** `quorate trace search`: the traces that match a query, as a table that fills while they are found. */
import { describeFaults } from '../../../common/archive-faults.ts';
import type { TraceOverview } from '../../../common/api-types.ts';
import { type ResolvedSettings, searchSettings } from '../../../config/command-flags.ts';
import { ConfigError } from '../../../config/settings.ts';
import { promptUser } from '../../output/prompt.ts';
import { defineCommand, CommandError, getArgumentValues } from '../../command.ts';
import { fetchJson, repairAdvice } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { tellMistake, widthWithoutTerminal } from './query-mistake.ts';
import { type Histogram, renderHistogram, SearchTable, shortId, type SearchTableOptions } from './search-table.ts';
import { formatJsonLine, shouldUseColor } from '../../output/terminal-text.ts';
import { showGroups } from './trace-groups.ts';
import { showTrace } from './trace-get.ts';
import { fetchArchiveExtent, formatQueryString, type SearchParameters, TracePages } from '../../client/trace-pages.ts';
import { count } from './trace-tree.ts';

/** So long the first trace waits for the histogram, which is printed above it. */
const histogramMs = 300;

const examples = `Examples:
  quorate trace search                                the newest traces
  quorate trace search service:checkout error         a failed span of this service
  quorate trace search service:checkout '>200ms'      quotes, because > has a meaning for the shell
  quorate trace search 'operation:"GET /cart"'        quotes, because the query has some, too
  quorate trace search '*=4711'                       any attribute with this value
  quorate trace search root --by tenant.id --sort p95 the slowest tenants
  quorate trace search user.id=4711 --archive --from 2026-03-01`;

export const traceSearch = defineCommand({
  command: 'search [query..]',
  describe: 'Find traces',
  args: { query: 'What to look for. Without it, the newest traces are shown' },
  settings: searchSettings,
  epilogue: examples,
  run: async (given, argv) => {
    const query = getArgumentValues(argv, 'query').join(' ');
    const settings = given.all ? { ...given, limit: Number.POSITIVE_INFINITY } : given;
    const { from, to, consistency, archive } = settings;
    if (archive && settings.by !== null)
      throw new ConfigError(
        '--by counts only what is in the log. Leave out --archive, or query the files with DuckDB.',
      );
    const parameters = { q: query, from, to, consistency, archive: archive ? 'true' : null };
    if (settings.by !== null) {
      await showGroups(settings.by, parameters, settings).catch((error: unknown) => tellMistake(query, error));
      return;
    }
    if (settings.sort !== 'calls')
      throw new ConfigError('--sort orders the rows of --by. Add --by KEY, for example --by service.');
    if (archive)
      await sayReach(settings.url, { q: query, from, to }).catch((error: unknown) => tellMistake(query, error));
    const pages = new TracePages(settings.url, parameters);
    const progress = new ProgressBar();
    process.once('SIGINT', () => {
      progress.clear();
      process.kill(process.pid, 'SIGINT');
    });
    try {
      await (settings.json ? printJson(pages, settings, progress) : browse(pages, { settings, parameters, progress }));
    } catch (error) {
      progress.clear();
      tellMistake(query, error);
    }
    if (pages.skippedFiles.length > 0)
      throw new CommandError(`The result is incomplete: ${describeFaults(pages.skippedFiles)}. ${repairAdvice}`);
  },
});

type SearchSettings = ResolvedSettings<typeof searchSettings>;

const sizeText = (bytes: number): string =>
  bytes < 1e9 ? `${Math.ceil(bytes / 1e6)} MB` : `${(bytes / 1e9).toFixed(1)} GB`;

/** Says what will be read, so that the user can still stop. */
async function sayReach(url: string, parameters: SearchParameters): Promise<void> {
  const { hasArchive, files, bytes } = await fetchArchiveExtent(url, parameters);
  if (!hasArchive) throw new CommandError('This cluster has no archive. Search without --archive.');
  const reach = files === 0 ? 'no file to read' : `${count(files, 'file')}, at most ${sizeText(bytes)} to read`;
  process.stderr.write(`The archive has ${reach}.\n`);
}

/** The next traces, with a word on stderr while the search goes on without a result. */
async function* take(pages: TracePages, limit: number, progress: ProgressBar): AsyncGenerator<TraceOverview> {
  const onWait = (): void => {
    if (pages.searchedToMs !== null) progress.showStatus(`searched back to ${formatShortTime(pages.searchedToMs)}`);
  };
  for await (const trace of pages.fetchNext(limit, onWait)) {
    progress.clear();
    yield trace;
  }
  progress.clear();
}

async function printJson(pages: TracePages, { limit }: SearchSettings, progress: ProgressBar): Promise<void> {
  const lines = async function* (): AsyncGenerator<string> {
    for await (const trace of take(pages, limit, progress)) yield formatJsonLine(trace);
  };
  // Programs read stdout, so this goes to stderr.
  if ((await printAll(lines())) && (pages.hasMore || pages.patternBytes !== null || pages.olderTraces === 'archived'))
    process.stderr.write(`${reachOf(pages)}${pages.hasMore ? moreHint : ''}\n`);
}

interface Browsing {
  readonly settings: SearchSettings;
  readonly parameters: SearchParameters;
  readonly progress: ProgressBar;
}

/** Prints a page, and on a terminal asks what to show next, until the user has seen enough. */
async function browse(pages: TracePages, { settings, parameters, progress }: Browsing): Promise<void> {
  const { url, limit, consistency } = settings;
  const width = process.stdout.columns ?? widthWithoutTerminal;
  const canAsk = process.stdin.isTTY && process.stdout.isTTY;
  const options = { width, colour: shouldUseColor(process.stdout), isShort: canAsk };
  const table = new SearchTable(options);
  const found: TraceOverview[] = [];
  const request = new AbortController();
  const histogram = settings.archive ? null : fetchHistogram(url, parameters, { ...options, signal: request.signal });

  const page = async function* (): AsyncGenerator<string> {
    let isFirst = true;
    for await (const trace of take(pages, limit, progress)) {
      if (isFirst) {
        const timer = setTimeout(() => request.abort(), histogramMs);
        const line = found.length === 0 ? await histogram : null;
        clearTimeout(timer);
        yield `${line === null ? '' : `${line}\n\n`}${table.header()}\n`;
      }
      isFirst = false;
      found.push(trace);
      yield `${table.row(found.length, trace)}\n`;
    }
    const result =
      found.length === 0 && pages.skippedFiles.length === 0
        ? nothingFound(parameters)
        : `\n${count(found.length, 'trace')}.`;
    yield `${result} ${reachOf(pages)}${pages.hasMore && !canAsk ? moreHint : ''}\n`;
  };

  const isPrinted = await printAll(page()).finally(() => request.abort());
  if (!isPrinted || !canAsk || found.length === 0) return;
  for (;;) {
    const answer = await promptUser(
      pages.hasMore ? 'Number: open the trace. Enter: more traces. q: end. ' : 'Number: open the trace. Enter: end. ',
    );
    const isMore = answer === '' || answer === 'm';
    if (answer === null || answer === 'q' || (isMore && !pages.hasMore)) return;
    if (isMore) {
      await printAll(page());
      continue;
    }
    const chosen =
      found[Number(answer) - 1] ?? found.find(({ traceId }) => shortId(traceId) === `…${answer.replace('…', '')}`);
    try {
      if (chosen === undefined) throw new CommandError(`Type a number from 1 to ${found.length}.`);
      await showTrace(url, { traceId: chosen.traceId, consistency, format: 'tree' });
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      process.stdout.write(`${error.message}\n`);
    }
    process.stdout.write('\n');
  }
}

/** How far back was searched. */
function reachOf({ searchedToMs, hasMore, patternBytes, olderTraces, skippedFiles }: TracePages): string {
  const values = patternBytes === null ? '' : ` The pattern saw only the first ${patternBytes} bytes of each value.`;
  if (skippedFiles.length > 0) return `The search skipped ${count(skippedFiles.length, 'archive file')}.${values}`;
  if (searchedToMs !== null) return `Everything after ${formatShortTime(searchedToMs)} was searched.${values}`;
  if (olderTraces !== null) return `${olderTexts[olderTraces]}${values}`;
  return `${hasMore ? 'There are more.' : 'The whole time range was searched.'}${values}`;
}

const olderTexts = {
  expired: 'Older traces have expired.',
  archived: 'Older traces are in the archive: add --archive to search them, too.',
} as const;
const moreHint = ' To go on, use --all or a higher --limit.';

function nothingFound({ q, from, to }: SearchParameters): string {
  const range = from === null && to === null ? '' : ', or a longer time';
  return q === ''
    ? `No trace was found. Try ${range === '' ? '`quorate cluster status`, to see if the cluster works' : 'a longer time'}.`
    : `No trace matches. Try fewer words${range}; \`quorate services\` lists the names of all services.`;
}

/** null if it does not come in time. The table does not need it. */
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
