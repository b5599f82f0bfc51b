/**
 * Runs a query until it is done, with a progress bar (docs/explore.md). The server cancels the query when the
 * connection closes, so Ctrl-C needs no request.
 */
import { parseGapHeaders } from '../../common/gap-encoding.ts';
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { formatRemainingTime, readQueryStream, withMaxTimeout } from '../../common/query-stream.ts';
import { ProgressBar } from '../output/progress-bar.ts';
import {
  clientTimeoutMs,
  ConnectionError,
  createStreamError,
  createTruncatedResponseError,
  type FetchOptions,
  fetchLines,
  hasErrorCode,
  reportCellGaps,
} from './fetch-json.ts';
import { selectNextNode } from './node-selection.ts';

/** The delay before each repetition. Together, they give a node time to restart. */
const retryDelaysMs = [500, 5_000, 20_000];
/** A running query sends a line about once a second. */
const minIdleTimeoutMs = 30_000;

interface LongQueryResponse<Body> {
  readonly body: Body;
  readonly gaps: readonly Gap[];
  readonly headers: Headers;
}

/** Repeats the query from the start if its connection is lost, on another node if `--url` has one. Throws CommandError. */
export async function fetchLongQuery<Body>(
  firstUrl: string,
  path: string,
  { body, idleTimeoutMs = clientTimeoutMs }: Pick<FetchOptions, 'body' | 'idleTimeoutMs'> = {},
): Promise<LongQueryResponse<Body>> {
  const options = { body, idleTimeoutMs: Math.max(minIdleTimeoutMs, idleTimeoutMs) };
  let url = firstUrl;
  let hasConnected = false;
  for (let attempt = 0; ; attempt += 1) {
    let headers: Headers | undefined;
    try {
      const lines = fetchLines(url, withMaxTimeout(path), options, (received) => (headers = received));
      const result = await readResult<Body>(url, lines);
      headers ??= new Headers();
      return { body: result.body, gaps: mergeGaps(parseGapHeaders(headers), result.gaps), headers };
    } catch (error) {
      // A node that is down from the start is reported at once.
      hasConnected ||= headers !== undefined || (error instanceof ConnectionError && error.failure === 'disconnect');
      const canRetry = hasConnected && (error instanceof ConnectionError || hasErrorCode(error, 'not-ready'));
      const delayMs = retryDelaysMs[attempt];
      if (!canRetry || delayMs === undefined) throw error;
      process.stderr.write(
        `Lost connection to ${url}. Repeating the query (${attempt + 1} of ${retryDelaysMs.length}).\n`,
      );
      await new Promise((resolve) => setTimeout(resolve, delayMs));
      url = await selectNextNode(url);
    }
  }
}

async function readResult<Body>(
  url: string,
  lines: AsyncIterable<object>,
): Promise<Omit<LongQueryResponse<Body>, 'headers'>> {
  const bar = new ProgressBar();
  const removeHandler = bar.clearOnInterrupt();
  const outcome = await readQueryStream<Body>(lines, {
    onProgress: (progress) => bar.show(formatRemainingTime(progress), progress.fraction, 1),
  }).finally(() => {
    removeHandler();
    bar.clear();
  });
  if (outcome.kind === 'truncated') throw createTruncatedResponseError(url);
  if (outcome.kind === 'error') throw createStreamError(url, outcome.error);
  reportCellGaps(outcome.gaps);
  return outcome;
}
