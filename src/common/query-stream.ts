/**
 * Reads the NDJSON stream of a long query (docs/explore.md), for the CLI and the web UI. Only the final line is a
 * result.
 */
import { formatLongDuration } from './format.ts';
import { type GapFields, parseGapFields } from './gap-encoding.ts';
import type { Gap } from './gaps.ts';
import type { ProgressLine, ProgressReport } from './query-progress.ts';

export const ndjsonContentType = 'application/x-ndjson';

/** Asks the server to run the query for as long as it allows. */
export const withMaxTimeout = (path: string): string => `${path}${path.includes('?') ? '&' : '?'}timeout=max`;

/**
 * Yields the object on each line. A plain JSON body counts as one line, and a line that was cut off is dropped. Throws
 * SyntaxError for any other content.
 */
export async function* readJsonLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<object, void, undefined> {
  const decoder = new TextDecoder();
  let pending = '';
  for await (const chunk of chunks) {
    // Only the new text is split, so that a long line is not scanned again for each chunk.
    const [continuation = '', ...lineStarts] = decoder.decode(chunk, { stream: true }).split('\n');
    pending += continuation;
    for (const start of lineStarts) {
      if (pending !== '') yield parseObject(pending);
      pending = start;
    }
  }
  if (pending === '') return;
  try {
    yield parseObject(pending);
  } catch (error) {
    if (!pending.startsWith('{')) throw error;
  }
}

function parseObject(line: string): object {
  if (!line.startsWith('{')) throw new SyntaxError('the response is not a JSON object');
  return JSON.parse(line) as object;
}

export interface QueryListeners<Body> {
  readonly onProgress?: (progress: ProgressReport) => void;
  readonly onPartial?: (body: Body) => void;
}

interface ErrorLine {
  readonly error: { readonly code: string; readonly message: string };
}

export type QueryOutcome<Body> =
  /** The response headers can have further gaps. */
  | { readonly kind: 'result'; readonly body: Body; readonly gaps: readonly Gap[] }
  | ({ readonly kind: 'error' } & ErrorLine)
  | { readonly kind: 'truncated' };

/** Reads the stream to its end, so that the connection can be reused. */
export async function readQueryStream<Body>(
  lines: AsyncIterable<object>,
  { onProgress, onPartial }: QueryListeners<Body>,
): Promise<QueryOutcome<Body>> {
  let outcome: QueryOutcome<Body> = { kind: 'truncated' };
  for await (const line of lines) {
    if ('progress' in line) {
      const { progress, partial } = line as ProgressLine<Body>;
      onProgress?.(progress);
      if (partial !== undefined) onPartial?.(partial);
    } else if ('error' in line) outcome = { kind: 'error', error: (line as ErrorLine).error };
    else {
      const { gaps: _gaps, ...body } = line as GapFields;
      const gaps = parseGapFields(line);
      outcome = { kind: 'result', body: body as Body, gaps };
    }
  }
  return outcome;
}

/** Returns, for example, `about 9 s left`. */
export function formatRemainingTime({ remainingMs }: ProgressReport): string {
  if (remainingMs === null) return 'estimating the time left';
  const seconds = Math.max(1, Math.ceil(remainingMs / 1_000));
  return `about ${seconds < 60 ? `${seconds} s` : formatLongDuration(seconds)} left`;
}
