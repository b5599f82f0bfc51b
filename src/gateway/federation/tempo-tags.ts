/** Tempo's tag name and tag value routes, which Grafana uses for autocompletion, merged across all cells. */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { markGaps } from '../../api/query/gap-responses.ts';
import { addTagValuesRoute } from '../../api/tempo/tag-routes.ts';
import { parseGapHeaders } from '../../common/gap-encoding.ts';
import { CellFanOut, type CellParameters, parseJsonBody } from './fan-out.ts';
import type { ClientOptionsProvider } from './federated-reads.ts';

type Query = Record<string, string | string[]>;
interface TagRoute {
  readonly Querystring: Query;
}
interface TagScopesResponse {
  readonly scopes: readonly { readonly name: string; readonly tags: readonly string[] }[];
}
interface TagValuesResponse {
  readonly tagValues: readonly { readonly type: string; readonly value: string }[];
}

export async function tempoTagRoutes(
  server: FastifyInstance,
  { getClientOptions }: ClientOptionsProvider,
): Promise<void> {
  const readRouteOptions = { config: { role: 'read' } } as const;
  const fetchFromCells = async <Body>(path: string, query: CellParameters, reply: FastifyReply): Promise<Body[]> => {
    const options = getClientOptions(reply.request.principal);
    const responses = await CellFanOut.run(options, null, (fanOut) => fanOut.fetchAll(`/tempo${path}`, query));
    markGaps(
      reply,
      responses.flatMap(({ headers }) => parseGapHeaders(headers)),
    );
    return responses.map(parseJsonBody) as Body[];
  };

  server.get<TagRoute>('/api/v2/search/tags', readRouteOptions, async ({ query }, reply) => {
    const bodies = await fetchFromCells<TagScopesResponse>('/api/v2/search/tags', query, reply);
    const byName = Map.groupBy(
      bodies.flatMap(({ scopes }) => scopes),
      ({ name }) => name,
    );
    const scopes = [...byName].map(([name, group]) => ({ name, tags: sortUnique(group.flatMap(({ tags }) => tags)) }));
    return { scopes: scopes.toSorted((a, b) => (a.name < b.name ? -1 : 1)), metrics: {} };
  });
  server.get<TagRoute>('/api/search/tags', readRouteOptions, async ({ query }, reply) => {
    const bodies = await fetchFromCells<{ readonly tagNames: readonly string[] }>('/api/search/tags', query, reply);
    return { tagNames: sortUnique(bodies.flatMap(({ tagNames }) => tagNames)), metrics: {} };
  });
  addTagValuesRoute<Query>(server, '/api/v2/search/tag', async (tag, { query }, reply) => {
    const path = `/api/v2/search/tag/${encodeURIComponent(tag)}/values`;
    const bodies = await fetchFromCells<TagValuesResponse>(path, query, reply);
    const values = bodies.flatMap(({ tagValues }) => tagValues);
    const byValueAndType = new Map(values.map((tagValue) => [`${tagValue.value}\0${tagValue.type}`, tagValue]));
    return { tagValues: sortUnique([...byValueAndType.keys()]).map((key) => byValueAndType.get(key)), metrics: {} };
  });
  addTagValuesRoute<Query>(server, '/api/search/tag', async (tag, { query }, reply) => {
    const path = `/api/search/tag/${encodeURIComponent(tag)}/values`;
    const bodies = await fetchFromCells<{ readonly tagValues: readonly string[] }>(path, query, reply);
    return { tagValues: sortUnique(bodies.flatMap(({ tagValues }) => tagValues)), metrics: {} };
  });
}

const sortUnique = (strings: readonly string[]): string[] => [...new Set(strings)].toSorted();
