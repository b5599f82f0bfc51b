/** Parses deletion requests. */
import { badRequest } from '../../common/errors.ts';
import { maxTimestampNs } from '../../query/time/time-range.ts';
import type { DeletionCriteria } from '../../service/deletion/traces-to-delete.ts';
import { parseTicket } from './ticket.ts';
import { isObject } from '../json/json-fields.ts';
import { parseTraceId } from './parameters.ts';
import { parseQueryParameter } from './query-parameter.ts';
import { resolveSearchScope } from './search-scope.ts';
import { parseDeletionBound } from './deletion-bound.ts';
import type { DeletionRequest } from '../../service/deletion/deletion-resolver.ts';
import { explainRelativeTest } from '../../query/language/relatives.ts';

/** `where` is the source of the query. */
export interface WrittenCriteria extends DeletionCriteria {
  readonly where: string;
}

const conditionBodyMessage =
  'the body must be {"where": "CONDITION"}, such as {"where": "user.id=4711"}, with optional "from" and "to"';
const deletionBodyMessage =
  'the body must be {"traceId": "ID"} or {"where": "CONDITION", "confirm": NUMBER}, where NUMBER is the number of matching traces; "ticket", "from" and "to" are optional';

/** Throws `bad-request`. */
export function parseDeletionCondition(
  body: unknown,
  nowMs: number,
  errorMessage = conditionBodyMessage,
): WrittenCriteria {
  const { where, from, to, ...unknownFields } = requireObject(body, errorMessage);
  if (typeof where !== 'string' || Object.keys(unknownFields).length > 0) throw badRequest(errorMessage);
  if (where.trim() === '') throw badRequest('the condition must not be empty, because it would match every trace');
  const parseBound = (name: string, value: unknown): bigint | null =>
    value === null ? null : parseDeletionBound(name, value, nowMs);
  const toNs = parseBound('to', to);
  const { query, time } = resolveSearchScope(
    { q: parseQueryParameter(where), to: toNs, from: parseBound('from', from) },
    nowMs,
  );
  const reason = explainRelativeTest('a deletion', query.traces);
  if (reason !== null) throw badRequest(`${reason}: search for the traces, and delete them by ID`);
  // `to` is exclusive, so that the ranges of adjacent days do not overlap.
  return { where, query, time: time.toNs === toNs && toNs < maxTimestampNs ? { ...time, toNs: toNs - 1n } : time };
}

/** Throws `bad-request`. */
export function parseDeletionRequest(
  body: unknown,
  nowMs: number,
): DeletionRequest & { readonly selection: WrittenCriteria } {
  const { traceId, confirm, ticket, ...condition } = requireObject(body, deletionBodyMessage);
  const isById = typeof traceId === 'string' && condition['where'] === undefined;
  if (!isById && (traceId !== undefined || confirm === undefined)) throw badRequest(deletionBodyMessage);
  if (confirm !== undefined && !Number.isSafeInteger(confirm)) throw badRequest(deletionBodyMessage);
  const parsedTraceId = isById ? parseTraceId(traceId) : null;
  const conditionBody = parsedTraceId === null ? condition : { ...condition, where: `trace:${parsedTraceId}` };
  const parsedTicket = parseOptionalTicket(ticket ?? null);
  return {
    traceId: parsedTraceId,
    selection: parseDeletionCondition(conditionBody, nowMs, deletionBodyMessage),
    confirmedCount: confirm as number | undefined,
    ticket: parsedTicket,
  };
}

export function parseOptionalTicket(value: unknown): string | null {
  if (value === null) return null;
  if (typeof value === 'string') return parseTicket(value);
  throw badRequest('ticket must be a string, such as "DSR-812"');
}

function requireObject(body: unknown, errorMessage: string): Record<string, unknown> {
  if (isObject(body)) return body;
  throw badRequest(errorMessage);
}
