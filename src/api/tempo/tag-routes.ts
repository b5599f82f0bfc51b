/** Names and values of attributes, which Grafana offers while people type: in the present form, and in that of before 2024. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { statuses } from '../../query/language/keywords.ts';
import { everySpan, type SpanCondition } from '../../query/language/query.ts';
import { parseField } from '../../query/traceql/parse-expression.ts';
import { intrinsicAliases, type Field, intrinsics, type Scalar } from '../../query/traceql/ast.ts';
import { listTagNames } from '../../query/traceql/tag-names.ts';
import { listTagValues } from '../../query/traceql/tag-values.ts';
import { TraceqlError } from '../../query/traceql/lexer.ts';
import { toExactCondition, translateTraceqlExpression } from '../../query/traceql/translate.ts';
import { parseIncompleteQuery } from '../../query/traceql/incomplete-query.ts';
import type { ApiOptions } from '../api-options.ts';
import { buildFreshnessHeaders } from '../query/freshness.ts';
import { type RawParameters, getStringParameter } from '../query/parameters.ts';
import { markPartial } from '../query/partial-list.ts';
import { countIn, timeIn } from './parameters.ts';

interface Asked {
  Querystring: RawParameters;
}
interface AskedTag extends Asked {
  Params: { tag?: string; '*'?: string };
}

const read = { config: { role: 'read' } } as const;
const listMax = 5_000;
const intrinsicTags = [...Object.keys(intrinsics), ...Object.keys(intrinsicAliases)]
  .filter((name) => !name.startsWith('nestedSet') && name !== 'span:childCount')
  .toSorted();
const scopes = ['none', 'trace', 'intrinsic', 'event', 'instrumentation', 'link', 'resource', 'span'];

interface Scope {
  readonly name: string;
  readonly tags: readonly string[];
}

/**
 * Serves `PATH/NAME/values`. Names such as `resource.app.kubernetes.io/name` have slashes, which Grafana sends as they are.
 */
export function serveValues<Query extends object>(
  server: FastifyInstance,
  path: string,
  answer: (tag: string, request: FastifyRequest<{ Querystring: Query }>, reply: FastifyReply) => Promise<object>,
): void {
  const handler = (request: FastifyRequest<AskedTag>, reply: FastifyReply): Promise<object> => {
    const { tag, '*': rest = '' } = request.params;
    const name = tag ?? /^(.+)\/values$/s.exec(rest)?.[1];
    if (name === undefined)
      throw new QuorateError('no-such-path', `there is nothing here: ask for ${path}/NAME/values`);
    return answer(name, request as unknown as FastifyRequest<{ Querystring: Query }>, reply);
  };
  server.get<AskedTag>(`${path}/:tag/values`, read, handler);
  server.get<AskedTag>(`${path}/*`, read, handler);
}

export async function tagRoutes(
  server: FastifyInstance,
  { clock, store }: Pick<ApiOptions, 'clock' | 'store'>,
): Promise<void> {
  const namesFor = async ({ query, principal }: FastifyRequest<Asked>, reply: FastifyReply) => {
    const scope = getStringParameter(query, 'scope') ?? 'none';
    if (!scopes.includes(scope)) throw badRequest(`invalid scope: ${scope}: it must be one of ${scopes.join(', ')}`);
    const time = timeIn(query, clock.nowMs());
    const limit = listLimit(query);
    const { searches } = store.getScopedReads(principal.services);
    return searches.withSearchView(limits.sampleMs, null, async (means) => {
      const hasNames = scope !== 'trace' && scope !== 'intrinsic';
      const names = hasNames
        ? await listTagNames(conditionIn(query), time, means, (reason) => markPartial(reply, reason))
        : [];
      if ([...names].some(([name, tags]) => (scope === 'none' || scope === name) && tags.size > limit))
        markPartial(reply, 'limit');
      const found = [...names, ['intrinsic', intrinsicTags] as const].flatMap(([name, tags]): Scope[] =>
        (scope === 'none' || scope === name) && [...tags].length > 0
          ? [{ name, tags: [...tags].toSorted().slice(0, limit) }]
          : [],
      );
      return { scopes: found.toSorted((one, other) => (one.name < other.name ? -1 : 1)) };
    });
  };
  /** Those of the first field that has any. */
  const valuesFor = ({ query, principal }: FastifyRequest<Asked>, reply: FastifyReply, fields: readonly Field[]) => {
    const wanted = {
      condition: conditionIn(query) ?? everySpan,
      time: timeIn(query, clock.nowMs()),
      limit: listLimit(query),
      onPartial: (reason: string) => markPartial(reply, reason),
    };
    const { searches } = store.getScopedReads(principal.services);
    return searches.withSearchView(limits.sampleMs, null, async (means) => {
      let values: readonly Scalar[] = [];
      for (const field of fields) if (values.length === 0) values = await listTagValues({ ...wanted, field }, means);
      return { values };
    });
  };

  server.get<Asked>('/api/v2/search/tags', read, async (request, reply) => {
    const { scopes: found, ...freshness } = await namesFor(request, reply);
    void reply.headers(buildFreshnessHeaders(store.id, freshness));
    return { scopes: found, metrics: {} };
  });
  server.get<Asked>('/api/search/tags', read, async (request, reply) => {
    const { scopes: found, ...freshness } = await namesFor(request, reply);
    void reply.headers(buildFreshnessHeaders(store.id, freshness));
    const isAsked = getStringParameter(request.query, 'scope') === 'intrinsic';
    const tags = found.filter(({ name }) => isAsked || name !== 'intrinsic').flatMap((scope) => scope.tags);
    return { tagNames: [...new Set(tags)].toSorted(), metrics: {} };
  });
  serveValues<RawParameters>(server, '/api/v2/search/tag', async (tag, request, reply) => {
    const fields = fieldsIn(tag);
    const { values, ...freshness } = await valuesFor(request, reply, fields);
    void reply.headers(buildFreshnessHeaders(store.id, freshness));
    const isWord = fields.some(({ type }) => type === 'status' || type === 'kind');
    const tagValuesBody = values.map((value) => ({
      type: isWord ? 'keyword' : typeNames[typeof value],
      value: textOf(value),
    }));
    return { tagValues: tagValuesBody.toSorted((one, other) => (one.value < other.value ? -1 : 1)), metrics: {} };
  });
  serveValues<RawParameters>(server, '/api/search/tag', async (tag, request, reply) => {
    const isStatus = tag === 'status.code';
    const fields =
      isStatus || Object.hasOwn(intrinsics, tag)
        ? fieldsIn(isStatus ? 'status' : tag)
        : spellings(tag).map(attributeNamed);
    const { values, ...freshness } = await valuesFor(request, reply, fields);
    void reply.headers(buildFreshnessHeaders(store.id, freshness));
    // The number of a status is its place in the list.
    const codes = isStatus ? statuses.map((_, code) => String(code)) : [];
    return { tagValues: [...new Set([...codes, ...values.map(textOf)])].toSorted(), metrics: {} };
  });
}

const attributeNamed = (name: string): Field => ({ kind: 'attribute', level: '', name, type: 'any' });

const typeNames: Readonly<Record<string, string>> = {
  string: 'string',
  bigint: 'int',
  number: 'float',
  boolean: 'bool',
};

const textOf = (value: Scalar): string =>
  typeof value === 'number' && Number.isInteger(value) ? `${value}.0` : String(value);

const listLimit = (query: RawParameters): number => Math.min(listMax, countIn(query, 'limit', listMax) || listMax);

/** The condition in `q`, as far as it is finished: it comes with every key stroke. */
function conditionIn(query: RawParameters): SpanCondition | null {
  const text = getStringParameter(query, 'q');
  const condition = text === null ? null : parseIncompleteQuery(text);
  return condition && (toExactCondition(condition) ?? translateTraceqlExpression(condition).condition);
}

/** Old versions of Grafana encode a name twice. But `load%fan` is a name, too. */
function spellings(tag: string): string[] {
  try {
    return [...new Set([tag, decodeURIComponent(tag)])];
  } catch {
    return [tag];
  }
}

/** What the name can mean. */
function fieldsIn(tag: string): Field[] {
  const fields: Field[] = [];
  let mistake = '';
  for (const text of spellings(tag))
    try {
      fields.push(parseField(text));
    } catch (error) {
      if (!(error instanceof TraceqlError)) throw error;
      mistake = error.message;
    }
  if (fields.length > 0) return fields;
  throw badRequest(`this is not the name of an attribute, such as span.user or name: ${mistake}`);
}
