/** Parses the `q` parameter: a query in the language of docs/search.md. */
import { badRequest } from '../../common/errors.ts';
import { columnKeysMarker } from '../../query/language/keywords.ts';
import { parseQuery, QueryError } from '../../query/language/parse-query.ts';
import type { Query } from '../../query/language/query.ts';

/** Without `q`, everything matches. Throws `bad-request` with the position of the error and a suggested correction. */
export function parseQueryParameter(q: unknown): Query {
  if (q !== undefined && typeof q !== 'string') throw badRequest('q must be specified only once');
  try {
    return parseQuery(q?.startsWith(columnKeysMarker) === true ? q.slice(columnKeysMarker.length) : (q ?? ''));
  } catch (error) {
    if (!(error instanceof QueryError)) throw error;
    const { message, position, length, suggestion } = error;
    throw badRequest(message, { details: { position, length, suggestion } });
  }
}
