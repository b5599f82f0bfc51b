/**
 * How a gateway runs a long query on a cell. Its request has `cellQueryHeader`. A query that
 * ends within one slice gets the route's normal response. Any other response has `cellStreamContentType`: lines of
 * progress, and then either a line with an error, or a line with the response's headers followed by its body.
 */
import { badRequest } from '../../common/errors.ts';
import type { ProgressLine } from '../../common/query-progress.ts';
import { asIndex } from '../../raft/types.ts';
import type { QueryControl } from '../../service/views/long-query.ts';

/** The timeout in milliseconds, optionally followed by a space and the `snapshotHeader` of an earlier response. */
export const cellQueryHeader = 'quorate-cell-query';
export const snapshotHeader = 'quorate-snapshot';
export const cellStreamContentType = 'application/vnd.quorate.cell-stream';

export type CellStreamLine = ProgressLine | { readonly error: object } | { readonly headers: Record<string, string> };

/** Returns null if the header is absent. Throws `bad-request`. */
export function parseCellQuery(header: unknown): Pick<QueryControl, 'timeoutMs' | 'snapshotIndex'> | null {
  if (typeof header !== 'string') return null;
  const [, timeout, index] = /^(\d{1,15})(?: (\d{1,15}))?$/.exec(header) ?? [];
  if (timeout === undefined) throw badRequest(`invalid ${cellQueryHeader} header`);
  return { timeoutMs: Number(timeout), snapshotIndex: index === undefined ? undefined : asIndex(Number(index)) };
}

/** Whether a proxied request may run as a long query. */
export const isLongQueryUrl = (url: string): boolean =>
  /[?&]timeout=|^\/api\/v1\/export\/|^\/tempo\/api\/(?:metrics\/|search\?)/.test(url);
