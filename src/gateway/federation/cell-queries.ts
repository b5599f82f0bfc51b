/** Runs the requests of a gateway's long query as long queries, on one snapshot of each cell. See cell-stream.ts. */
import { Readable } from 'node:stream';
import {
  cellQueryHeader,
  cellStreamContentType,
  type CellStreamLine,
  snapshotHeader,
} from '../../api/query/cell-stream.ts';
import { queryTimeout } from '../../api/v1/fields.ts';
import type { Route } from '../../api/v1/route.ts';
import { routes } from '../../api/v1/routes.ts';
import { extendGapHeaders, parseGapHeaders } from '../../common/gap-encoding.ts';
import type { Clock } from '../../platform/clock.ts';
import type { ScanProgress } from '../../query/budget/progress.ts';
import type { LongQuery } from '../../service/views/long-query.ts';
import type { MemberResponse } from '../member.ts';

/** A gateway reads the pages of a cell's search only as it needs them, so those requests start as short ones. */
const longPaths = Object.values<Route>(routes)
  .filter((route) => route.query?.['timeout'] === queryTimeout && route !== routes.searchTraces)
  .map(({ path }) => path.replaceAll(/:\w+/g, '[^/]+'));
const longPathPattern = new RegExp(`^(?:${longPaths.join('|')}|/tempo/api/metrics/\\w+)$`);
const lookupPathPattern = new RegExp(`^${routes.getTrace.path.replace(/:\w+/, '[\\da-f]{32}')}$`);
const maxLookupAttempts = 4;
const newline = 0x0a;

type SendRequest = (headers: Readonly<Record<string, string>>) => Promise<MemberResponse>;

export class CellQueries {
  readonly query: LongQuery;
  readonly #clock: Clock;
  readonly #cellCount: number;
  readonly #snapshotsByCell = new Map<string, string>();

  constructor(query: LongQuery, clock: Clock, cellCount: number) {
    this.query = query;
    this.#clock = clock;
    this.#cellCount = cellCount;
  }

  /** Resolves with the route's own response once the cell has finished. `send` must add its argument to the headers. */
  async request(cell: string, path: string, send: SendRequest): Promise<MemberResponse> {
    if (path === routes.searchTraces.path) return this.#requestPage(send);
    if (lookupPathPattern.test(path)) return this.#requestLookup(send);
    if (!longPathPattern.test(path)) return send({});
    const remainingMs = this.#remainingMs;
    const report = this.query.progress.beginScan(1 / this.#cellCount);
    const first = await send({ [cellQueryHeader]: `${remainingMs} ${this.#snapshotsByCell.get(cell) ?? ''}`.trim() });
    const response = first.headers['content-type'] === cellStreamContentType ? await unwrap(first, report) : first;
    const snapshot = response.headers[snapshotHeader];
    if (typeof snapshot === 'string' && !this.#snapshotsByCell.has(cell)) this.#snapshotsByCell.set(cell, snapshot);
    report(1);
    return response;
  }

  /**
   * A busy cell can miss the deadline of a short read, for example because it is running this query's aggregation. The
   * page is then repeated as a long query. It gets no snapshot, because its token may name a newer one.
   */
  async #requestPage(send: SendRequest): Promise<MemberResponse> {
    const short = await send({});
    if (short.status !== 503) return short;
    short.body.resume();
    const long = await send({ [cellQueryHeader]: String(this.#remainingMs) });
    return long.headers['content-type'] === cellStreamContentType ? unwrap(long, () => undefined) : long;
  }

  /**
   * A lookup has no long form, so a busy cell gets several attempts. They are few, because the status does not
   * distinguish a timeout from a lasting fault, such as an unreachable archive.
   */
  async #requestLookup(send: SendRequest): Promise<MemberResponse> {
    for (let attempt = 1; ; attempt += 1) {
      const response = await send({});
      const canRetry = attempt < maxLookupAttempts && this.#clock.monotonicMs() < this.query.deadlineMs;
      if (response.status !== 503 || !canRetry) return response;
      response.body.resume();
    }
  }

  get #remainingMs(): number {
    return Math.max(1, Math.floor(this.query.deadlineMs - this.#clock.monotonicMs()));
  }
}

/** Reads the lines of a cell stream, and returns the response that follows them. */
async function unwrap({ headers, body }: MemberResponse, report: ScanProgress): Promise<MemberResponse> {
  const chunks: AsyncIterableIterator<Buffer> = body[Symbol.asyncIterator]();
  for (let pending = Buffer.alloc(0); ;) {
    const end = pending.indexOf(newline);
    if (end < 0) {
      const chunk = await chunks.next();
      if (chunk.done === true) throw new Error('the response ended before its result');
      pending = Buffer.concat([pending, chunk.value]);
      continue;
    }
    const line = JSON.parse(pending.toString('utf8', 0, end)) as CellStreamLine;
    // The code in the body takes precedence over this status.
    if ('error' in line) return { status: 503, headers, body: prepend(pending, chunks, body) };
    pending = pending.subarray(end + 1);
    if ('headers' in line) {
      // The gateway may have added gaps to the outer headers.
      const gapHeaders = extendGapHeaders(line.headers, parseGapHeaders(headers));
      return {
        status: 200,
        headers: { ...headers, ...line.headers, ...gapHeaders },
        body: prepend(pending, chunks, body),
      };
    }
    report(line.progress.fraction);
  }
}

function prepend(first: Buffer, rest: AsyncIterable<Buffer>, source: Readable): Readable {
  const concatenate = async function* (): AsyncGenerator<Buffer> {
    yield first;
    yield* rest;
  };
  return Readable.from(concatenate(), { objectMode: false }).once('close', () => source.destroy());
}
