/** Lists attribute names and values for Grafana's autocompletion, in the v2 format and the one used before 2024. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import type { NotSearchedReason } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { statuses } from '../../query/language/keywords.ts';
import { everySpan, type SpanCondition } from '../../query/language/query.ts';
import { compareStrings } from '../../query/merge.ts';
import { parseField } from '../../query/traceql/parse-expression.ts';
import {
  type Expression,
  intrinsicAliases,
  type TraceqlField,
  intrinsics,
  type Scalar,
} from '../../query/traceql/ast.ts';
import { listTagNames } from '../../query/traceql/tag-names.ts';
import { listTagValues } from '../../query/traceql/tag-values.ts';
import { TraceqlError } from '../../query/traceql/lexer.ts';
import { toExactCondition, translateTraceqlExpression } from '../../query/traceql/translate.ts';
import { parseIncompleteQuery } from '../../query/traceql/incomplete-query.ts';
import type { ApiOptions } from '../api-options.ts';
import { listTraceqlComparisons, rejectHashedComparisons } from '../query/hashed-comparisons.ts';
import { readRoute } from '../auth/authorizer.ts';
import { setReadHeaders } from '../query/freshness.ts';
import { markNotSearched } from '../query/gap-responses.ts';
import { type RawParameters, getStringParameter } from '../parameters/parameters.ts';
import { parseCountParameter, parseSearchTimeRange } from './parameters.ts';

interface TagNamesRequest {
  Querystring: RawParameters;
}
interface TagValuesRequest extends TagNamesRequest {
  Params: { tag?: string; '*'?: string };
}

const maxListLength = 5_000;
const intrinsicTags = [...Object.keys(intrinsics), ...Object.keys(intrinsicAliases)]
  .filter((name) => !name.startsWith('nestedSet') && name !== 'span:childCount')
  .toSorted();
const scopeNames = ['none', 'trace', 'intrinsic', 'event', 'instrumentation', 'link', 'resource', 'span'];

interface TagScope {
  readonly name: string;
  readonly tags: readonly string[];
}

/**
 * Registers `PATH/NAME/values`. Names such as `resource.app.kubernetes.io/name` contain slashes, which Grafana does not
 * escape.
 */
export function addTagValuesRoute<Query extends object>(
  server: FastifyInstance,
  path: string,
  respond: (tag: string, request: FastifyRequest<{ Querystring: Query }>, reply: FastifyReply) => Promise<object>,
): void {
  const handler = (request: FastifyRequest<TagValuesRequest>, reply: FastifyReply): Promise<object> => {
    const { tag, '*': rest = '' } = request.params;
    const name = tag ?? /^(.+)\/values$/s.exec(rest)?.[1];
    if (name === undefined) throw new QuorateError('no-such-path', `unknown path: use ${path}/NAME/values`);
    return respond(name, request as unknown as FastifyRequest<{ Querystring: Query }>, reply);
  };
  server.get<TagValuesRequest>(`${path}/:tag/values`, readRoute, handler);
  server.get<TagValuesRequest>(`${path}/*`, readRoute, handler);
}

export async function tagListingRoutes(
  server: FastifyInstance,
  { clock, redaction, store }: Pick<ApiOptions, 'clock' | 'redaction' | 'store'>,
): Promise<void> {
  server.addHook('preHandler', async ({ query }) => {
    if (redaction === null) return;
    const operands = listTraceqlComparisons(parseFilter(query as RawParameters));
    rejectHashedComparisons({ traces: { kind: 'some', spans: { kind: 'and', operands } } }, redaction);
  });
  const listNames = async ({ query, principal }: FastifyRequest<TagNamesRequest>, reply: FastifyReply) => {
    const scope = getStringParameter(query, 'scope') ?? 'none';
    if (!scopeNames.includes(scope))
      throw badRequest(`invalid scope: ${scope} (must be one of ${scopeNames.join(', ')})`);
    const time = parseSearchTimeRange(query, clock.nowMs());
    const limit = parseListLimit(query);
    const { searches } = store.getScopedReadApi(principal);
    const result = await searches.withSearchView(limits.sampleMs, null, async (view) => {
      const hasNames = scope !== 'trace' && scope !== 'intrinsic';
      const names = hasNames
        ? await listTagNames(toCondition(parseFilter(query)), time, view, (reason) => markNotSearched(reply, reason))
        : [];
      if ([...names].some(([name, tags]) => (scope === 'none' || scope === name) && tags.size > limit))
        markNotSearched(reply, 'limit');
      const tagScopes = [...names, ['intrinsic', intrinsicTags] as const].flatMap(([name, tags]): TagScope[] =>
        (scope === 'none' || scope === name) && [...tags].length > 0
          ? [{ name, tags: [...tags].toSorted().slice(0, limit) }]
          : [],
      );
      return { tagScopes, gaps: hasNames ? (view.findRangeGaps?.(time) ?? []) : [] };
    });
    setReadHeaders(reply, store.id, result);
    return result.tagScopes.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  };
  /** Returns the values of the first field that has any. */
  const listValues = async (
    { query, principal }: FastifyRequest<TagNamesRequest>,
    reply: FastifyReply,
    fields: readonly TraceqlField[],
  ) => {
    const filter = parseFilter(query);
    const listing = {
      filter,
      condition: toCondition(filter) ?? everySpan,
      time: parseSearchTimeRange(query, clock.nowMs()),
      limit: parseListLimit(query),
      onPartial: (reason: NotSearchedReason) => markNotSearched(reply, reason),
    };
    const { searches } = store.getScopedReadApi(principal);
    const result = await searches.withSearchView(limits.sampleMs, null, async (view) => {
      let values: readonly Scalar[] = [];
      for (const field of fields) if (values.length === 0) values = await listTagValues({ ...listing, field }, view);
      return { values, gaps: view.findRangeGaps?.(listing.time) ?? [] };
    });
    setReadHeaders(reply, store.id, result);
    return result.values;
  };

  server.get<TagNamesRequest>('/api/v2/search/tags', readRoute, async (request, reply) => ({
    scopes: await listNames(request, reply),
    metrics: {},
  }));
  server.get<TagNamesRequest>('/api/search/tags', readRoute, async (request, reply) => {
    const tagScopes = await listNames(request, reply);
    const includesIntrinsics = getStringParameter(request.query, 'scope') === 'intrinsic';
    const tags = tagScopes
      .filter(({ name }) => includesIntrinsics || name !== 'intrinsic')
      .flatMap((scope) => scope.tags);
    return { tagNames: [...new Set(tags)].toSorted(), metrics: {} };
  });
  addTagValuesRoute<RawParameters>(server, '/api/v2/search/tag', async (tag, request, reply) => {
    const fields = parseFields(tag);
    const values = await listValues(request, reply, fields);
    const isKeyword = fields.some(({ type }) => type === 'status' || type === 'kind');
    const typedValues = values.map((value) => ({
      type: isKeyword ? 'keyword' : (typeNames[typeof value] as string),
      value: formatScalar(value),
    }));
    const tagValues = typedValues.toSorted(
      (a, b) => compareStrings(a.value, b.value) || compareStrings(a.type, b.type),
    );
    return { tagValues, metrics: {} };
  });
  addTagValuesRoute<RawParameters>(server, '/api/search/tag', async (tag, request, reply) => {
    const isStatus = tag === 'status.code';
    const fields =
      isStatus || Object.hasOwn(intrinsics, tag)
        ? parseFields(isStatus ? 'status' : tag)
        : getNameVariants(tag).map(toAttributeField);
    const values = await listValues(request, reply, fields);
    // A status code is the status's index in `statuses`.
    const codes = isStatus ? statuses.map((_, code) => String(code)) : [];
    return { tagValues: [...new Set([...codes, ...values.map(formatScalar)])].toSorted(), metrics: {} };
  });
}

const toAttributeField = (name: string): TraceqlField => ({ kind: 'attribute', level: '', name, type: 'any' });

const typeNames: Readonly<Record<string, string>> = {
  string: 'string',
  bigint: 'int',
  number: 'float',
  boolean: 'bool',
};

const formatScalar = (value: Scalar): string =>
  typeof value === 'number' && Number.isInteger(value) ? `${value}.0` : String(value);

const parseListLimit = (query: RawParameters): number =>
  Math.min(maxListLength, parseCountParameter(query, 'limit', maxListLength) || maxListLength);

/** Parses the complete part of `q`. Grafana sends the query on every keystroke, so it is often unfinished. */
function parseFilter(query: RawParameters): Expression | null {
  const text = getStringParameter(query, 'q');
  return text === null ? null : parseIncompleteQuery(text);
}

const toCondition = (filter: Expression | null): SpanCondition | null =>
  filter && (toExactCondition(filter) ?? translateTraceqlExpression(filter).condition);

/**
 * Returns the name both as given and URL-decoded. Old Grafana versions encode a name twice, but decoding is not always
 * correct, because `load%fan` is also a valid name.
 */
function getNameVariants(tag: string): string[] {
  try {
    return [...new Set([tag, decodeURIComponent(tag)])];
  } catch {
    return [tag];
  }
}

/** Returns every field that the name can refer to. Throws `bad-request` if there is none. */
function parseFields(tag: string): TraceqlField[] {
  const fields: TraceqlField[] = [];
  let errorMessage = '';
  for (const text of getNameVariants(tag))
    try {
      fields.push(parseField(text));
    } catch (error) {
      if (!(error instanceof TraceqlError)) throw error;
      errorMessage = error.message;
    }
  if (fields.length > 0) return fields;
  throw badRequest(`invalid attribute name (expected a name such as span.user or name): ${errorMessage}`);
}
