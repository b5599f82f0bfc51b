/** Runs a query until it is done or aborted (docs/explore.md). */
import { parseGapHeaders } from '../src/common/gap-encoding.ts';
import { type Gap, isPermanentGap, mergeGaps } from '../src/common/gaps.ts';
import type { ProgressReport } from '../src/common/query-progress.ts';
import { ndjsonContentType, readQueryStream, withMaxTimeout } from '../src/common/query-stream.ts';
import {
  ApiError,
  buildRequestPath,
  createCutOffError,
  type QueryParameters,
  readResponseLines,
  reportApiError,
  reportMissingCells,
  type RequestOptions,
  sendRequest,
} from './api.ts';

/** Shared by all queries that contribute to one result. */
export interface QueryControl {
  readonly signal: AbortSignal;
  /** `progress` is null when the query for `path` has ended. */
  readonly onProgress?: (path: string, progress: ProgressReport | null) => void;
}

interface QueryResponse<Body> {
  readonly body: Body;
  readonly gaps: readonly Gap[];
  readonly headers: Headers;
}

/** Throws `ApiError` unless the stream ends with a result. The bodies passed to `onPartial` have `isPart: true`. */
export async function runLongQuery<Body>(
  path: string,
  { signal, onProgress }: QueryControl,
  { onPartial, ...options }: RequestOptions & { readonly onPartial?: ((body: Body) => void) | undefined } = {},
): Promise<QueryResponse<Body>> {
  const headers = { ...options.headers, accept: ndjsonContentType };
  const response = await sendRequest(withMaxTimeout(path), { ...options, headers, signal });
  let hasAdvanced = false;
  const outcome = await readQueryStream<Body>(readResponseLines(response, signal), {
    onProgress: (progress) => {
      hasAdvanced ||= progress.fraction > 0;
      onProgress?.(path, progress);
    },
    onPartial: (body) => onPartial?.({ ...body, isPart: true }),
  }).finally(() => onProgress?.(path, null));
  if (outcome.kind === 'truncated') throw createCutOffError();
  if (outcome.kind === 'error') {
    const { code, message, ...details } = outcome.error;
    // `ErrorMessage` takes `unavailable` for a loss of quorum, and would repeat a query that times out forever.
    const error = new ApiError(hasAdvanced && code === 'unavailable' ? 'cut-off' : code, message, details);
    // A token can expire while its query runs.
    reportApiError(error);
    throw error;
  }
  reportMissingCells(outcome.gaps);
  const gaps = mergeGaps(parseGapHeaders(response.headers), outcome.gaps);
  return { body: outcome.body, gaps, headers: response.headers };
}

export type MarkedBody<Body> = Body & {
  readonly hasExpired?: boolean;
  /** See `addExpiredTime`. */
  readonly expiredToMs?: number;
  readonly isPart?: true;
};

/** Like `getRangeJson`, but for a long query. */
export async function getLongJson<Body extends object>(
  path: string,
  parameters: QueryParameters,
  control: QueryControl,
  onPartial?: (body: MarkedBody<Body>) => void,
): Promise<MarkedBody<Body>> {
  const { body, gaps } = await runLongQuery<Body>(buildRequestPath(path, parameters), control, { onPartial });
  return gaps.some(isPermanentGap) ? { ...body, hasExpired: true } : body;
}
