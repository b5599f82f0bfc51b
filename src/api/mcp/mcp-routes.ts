/** `/mcp`: the stateless Model Context Protocol endpoint, through which AI agents read traces. */
import { createMcpHandler } from '@modelcontextprotocol/server';
import type { FastifyInstance } from 'fastify';
import { limits } from '../../common/limits.ts';
import type { ReadAccess } from '../../otlp/services.ts';
import type { McpOptions } from './tool-types.ts';
import { createMcpServer } from './tools.ts';

export async function mcpRoutes(server: FastifyInstance, options: McpOptions): Promise<void> {
  const { logger } = options;
  const handler = createMcpHandler(
    ({ authInfo }) => createMcpServer(authInfo?.extra?.['principal'] as ReadAccess, options),
    {
      maxSubscriptions: 0,
      onerror: ({ message }) => logger.debug({ message }, 'received an invalid MCP request'),
    },
  );
  server.addHook('onClose', () => handler.close());
  server.route({
    method: ['GET', 'POST', 'DELETE'],
    url: '/mcp',
    config: { role: 'read' },
    bodyLimit: limits.mcpBodyBytesMax,
    handler: async ({ method, headers, body, principal }, reply) => {
      // There is no session to end, but Grafana's MCP server probes with this request, and requires status 200.
      if (method === 'DELETE') return reply.send();
      const request = new Request('http://quorate/mcp', { method, headers: headers as Record<string, string> });
      const response = await handler.fetch(request, {
        ...(method === 'POST' ? { parsedBody: body } : {}),
        authInfo: { token: '', clientId: principal.name, scopes: [], extra: { principal } },
      });
      return reply.send(response);
    },
  });
}
