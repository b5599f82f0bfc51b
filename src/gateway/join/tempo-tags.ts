/** What Grafana offers while people type, from all cells: names and values of attributes. */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { markPartial } from '../../api/query/partial-list.ts';
import { addTagValuesRoute } from '../../api/tempo/tag-routes.ts';
import { AskedCells, type AskOptions, type Parameters } from './asked-cells.ts';

type Query = Record<string, string | string[]>;
interface Asked {
  readonly Querystring: Query;
}
interface Scopes {
  readonly scopes: readonly { readonly name: string; readonly tags: readonly string[] }[];
}
interface TypedValues {
  readonly tagValues: readonly { readonly type: string; readonly value: string }[];
}

export async function tempoTagRoutes(server: FastifyInstance, options: AskOptions): Promise<void> {
  const read = { config: { role: 'read' } } as const;
  const ask = async <Body>(path: string, query: Parameters, reply: FastifyReply): Promise<Body[]> => {
    const responses = await AskedCells.during(options, null, (cells) => cells.all(`/tempo${path}`, () => query));
    markPartial(reply, ...responses.flatMap(({ headers }) => String(headers['quorate-partial'] ?? '').split(', ')));
    return responses.map(({ body }) => JSON.parse(body.toString()) as Body);
  };

  server.get<Asked>('/api/v2/search/tags', read, async ({ query }, reply) => {
    const found = await ask<Scopes>('/api/v2/search/tags', query, reply);
    const byName = Map.groupBy(
      found.flatMap(({ scopes }) => scopes),
      ({ name }) => name,
    );
    const scopes = [...byName].map(([name, same]) => ({ name, tags: eachOnce(same.flatMap(({ tags }) => tags)) }));
    return { scopes: scopes.toSorted((one, other) => (one.name < other.name ? -1 : 1)), metrics: {} };
  });
  server.get<Asked>('/api/search/tags', read, async ({ query }, reply) => {
    const found = await ask<{ readonly tagNames: readonly string[] }>('/api/search/tags', query, reply);
    return { tagNames: eachOnce(found.flatMap(({ tagNames }) => tagNames)), metrics: {} };
  });
  addTagValuesRoute<Query>(server, '/api/v2/search/tag', async (tag, { query }, reply) => {
    const found = await ask<TypedValues>(`/api/v2/search/tag/${encodeURIComponent(tag)}/values`, query, reply);
    const values = found.flatMap(({ tagValues }) => tagValues);
    const byText = new Map(values.map((one) => [`${one.value}\0${one.type}`, one]));
    return { tagValues: eachOnce([...byText.keys()]).map((key) => byText.get(key)), metrics: {} };
  });
  addTagValuesRoute<Query>(server, '/api/search/tag', async (tag, { query }, reply) => {
    const path = `/api/search/tag/${encodeURIComponent(tag)}/values`;
    const found = await ask<{ readonly tagValues: readonly string[] }>(path, query, reply);
    return { tagValues: eachOnce(found.flatMap(({ tagValues }) => tagValues)), metrics: {} };
  });
}

const eachOnce = (texts: readonly string[]): string[] => [...new Set(texts)].toSorted();
