/** `/mcp`: the Model Context Protocol, through which agents read traces. The node keeps nothing between requests. */
import { createMcpHandler } from '@modelcontextprotocol/server';
import type { FastifyInstance } from 'fastify';
import { limits } from '../../common/limits.ts';
import type { Services } from '../../otlp/services.ts';
import type { McpOptions } from './tool-means.ts';
import { toolsFor } from './tools.ts';

export async function mcpRoutes(server: FastifyInstance, options: McpOptions): Promise<void> {
  const { store, logger } = options;
  const handler = createMcpHandler(
    ({ authInfo }) => toolsFor(store.getScopedReads((authInfo?.extra?.['services'] ?? null) as Services), options),
    {
      maxSubscriptions: 0,
      onerror: ({ message }) =>
        logger.debug({ message }, 'a client of /mcp sent something that the protocol does not allow'),
    },
  );
  server.addHook('onClose', () => handler.close());
  server.route({
    method: ['GET', 'POST', 'DELETE'],
    url: '/mcp',
    config: { role: 'read' },
    bodyLimit: limits.mcpBodyBytesMax,
    handler: async ({ method, headers, body, principal }, reply) => {
      const { services, name } = principal;
      const asked = new Request('http://quorate/mcp', { method, headers: headers as Record<string, string> });
      const answer = await handler.fetch(asked, {
        ...(method === 'POST' ? { parsedBody: body } : {}),
        authInfo: { token: '', clientId: name, scopes: [], extra: { services } },
      });
      return reply.send(answer);
    },
  });
}
