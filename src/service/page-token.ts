/**
 * The `after` and `next` tokens of a search. A token holds the search's entire state, so any node can serve the next
 * page.
 */
import { badRequest, type QuorateError } from '../common/errors.ts';
import { crc32 } from '../platform/digest.ts';
import { formatQuery } from '../query/language/format-query.ts';
import type { Query } from '../query/language/query.ts';
import { areOperandIndexesValid, ensureRanked } from '../query/search/ranking.ts';
import type { ScorePosition } from '../query/search/scored-traces.ts';
import type { SearchPosition } from '../query/search/search.ts';
import { allTime, type TimeRangeNs } from '../query/time/time-range.ts';
import { asIndex } from '../raft/types.ts';
import type { LocalBlockId } from '../store/blocks/block-format.ts';
import type { ReadSnapshot } from './views/read-snapshot.ts';

/** The content of a page token. */
export interface SearchContinuation {
  readonly snapshot: ReadSnapshot;
  readonly time: TimeRangeNs;
  readonly position: SearchPosition;
}

const tokenVersion = 1;
/** Added to `scanToNs` for `looksUpRecords`. */
const lookupFlag = 1n << 65n;
const noLocalBlocksSuffix = '0';
/** Excludes `last:`, because the token holds the resolved time range. */
const hashQuery = (query: Query): number => crc32(Buffer.from(formatQuery({ ...query, lastMs: null })));

export function encodePageToken(query: Query, { snapshot, time, position }: SearchContinuation): string {
  const { lastIndex, localEnds } = snapshot;
  const { rankNs, traceId, scanToNs, operandIndexes, looksUpRecords } = position;
  const positionFields = [
    rankNs,
    traceId,
    looksUpRecords === true ? scanToNs + lookupFlag : scanToNs,
    operandIndexes.join('.'),
  ];
  const fields = [tokenVersion, hashQuery(query), lastIndex, time.fromNs, time.toNs, ...positionFields];
  const token = Buffer.from(fields.join(' ')).toString('base64url');
  if (localEnds === null) return token;
  const suffix = localEnds.map(({ origin, start, number }) => `${origin}.${start}.${number}`).join('=');
  // Base64 decoding stops at `=`, so the suffix does not disturb the fields.
  return `${token}=${suffix === '' ? noLocalBlocksSuffix : suffix}`;
}

/** Decodes the suffix of a page token. Returns null if there is none. */
function decodeLocalEnds(token: string): LocalBlockId[] | null {
  // Empty parts are Base64 padding.
  const [, ...parts] = token.split('=').filter((part) => part !== '');
  if (parts.length === 0) return null;
  if (parts.length === 1 && parts[0] === noLocalBlocksSuffix) return [];
  return parts.map((part) => {
    const [, origin, start, number] = /^([\da-f]{16})\.(\d{1,16})\.(\d{1,15})$/.exec(part) ?? [];
    if (origin === undefined) throw createInvalidTokenError();
    return { origin, start: Number(start), number: Number(number) };
  });
}

/** Returns null for the first page. Throws `bad-request` if the token is malformed or belongs to another query. */
export function decodePageToken({ query, after }: { query: Query; after: string | null }): SearchContinuation | null {
  if (after === null) return null;
  const text = Buffer.from(after, 'base64url').toString('latin1');
  const [, queryHash, lastIndex, fromNs = '', toNs = '', rankNs = '', traceId = '', scanToNs = '', operands = ''] =
    /^1 (\d{1,10}) (\d{1,15}) (\d{1,20}) (\d{1,20}) (\d{1,20}) ([\da-f]{32})? (\d{1,20}) ((?:\d{1,4}(?:\.\d{1,4})*)?)$/.exec(
      text,
    ) ?? [];
  if (queryHash === undefined) throw createInvalidTokenError();
  requireSameQuery(queryHash, query);
  const operandIndexes = operands === '' ? [] : operands.split('.').map(Number);
  if (!areOperandIndexesValid(ensureRanked(query.traces), operandIndexes)) throw createInvalidTokenError();
  return {
    snapshot: { lastIndex: asIndex(Number(lastIndex)), localEnds: decodeLocalEnds(after) },
    time: { fromNs: BigInt(fromNs), toNs: BigInt(toNs) },
    position: {
      rankNs: BigInt(rankNs),
      traceId,
      scanToNs: BigInt(scanToNs) % lookupFlag,
      operandIndexes,
      ...(BigInt(scanToNs) >= lookupFlag && { looksUpRecords: true }),
    },
  };
}

/** The content of a page token of the longest or the oldest traces. Their pages share no snapshot. */
export interface OrderContinuation {
  readonly time: TimeRangeNs;
  readonly after: ScorePosition;
}

export const encodeOrderToken = (query: Query, order: string, { time, after }: OrderContinuation): string =>
  Buffer.from([order, hashQuery(query), time.fromNs, time.toNs, after.score, after.traceId].join(' ')).toString(
    'base64url',
  );

/** Throws `bad-request` if the token is malformed, or belongs to another query or order. */
export function decodeOrderToken(query: Query, order: string, token: string): OrderContinuation {
  const text = Buffer.from(token, 'base64url').toString('latin1');
  const [, tokenOrder, queryHash = '', fromNs = '', toNs = '', score = '', traceId = ''] =
    /^([a-z]+) (\d{1,10}) (\d{1,20}) (\d{1,20}) (-?\d{1,20}) ([\da-f]{32})$/.exec(text) ?? [];
  if (tokenOrder !== order) throw createInvalidTokenError();
  requireSameQuery(queryHash, query);
  const time = { fromNs: BigInt(fromNs), toNs: BigInt(toNs) };
  const isStartValid = order !== 'oldest' || -BigInt(score) <= time.toNs;
  if (time.fromNs > time.toNs || time.toNs > allTime.toNs || !isStartValid) throw createInvalidTokenError();
  return { time, after: { score: BigInt(score), traceId } };
}

function requireSameQuery(queryHash: string, query: Query): void {
  if (Number(queryHash) !== hashQuery(query))
    throw badRequest(
      'the `after` cursor belongs to a different query: omit it, or repeat the query from the previous page',
    );
}

export const createInvalidTokenError = (): QuorateError =>
  badRequest('invalid `after` cursor: use the `next` value from the previous page');
