/** OAuth protected resource metadata (RFC 9728), from which MCP clients learn where to obtain an access token. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { SignInService } from './sign-in.ts';

const wellKnownPath = '/.well-known/oauth-protected-resource';
const mcpPaths = ['/mcp', '/tempo/api/mcp'];

/** `server` must be the root instance, so that the hook also applies to the MCP routes. */
export function serveResourceMetadata(server: FastifyInstance, signIn: SignInService): void {
  const getBaseUrl = ({ protocol, host }: FastifyRequest): string => signIn.context?.url ?? `${protocol}://${host}`;

  for (const path of ['', ...mcpPaths])
    server.get(wellKnownPath + path, { config: { role: 'open' } }, (request) => ({
      resource: getBaseUrl(request) + path,
      resource_name: 'Quorate',
      authorization_servers: signIn.accessTokenIssuers,
      bearer_methods_supported: ['header'],
    }));

  server.addHook('onSend', (request, reply, _payload, done) => {
    const path = reply.statusCode === 401 ? (request.routeOptions.url ?? '') : '';
    if (mcpPaths.includes(path))
      void reply.header('www-authenticate', `Bearer resource_metadata="${getBaseUrl(request)}${wellKnownPath}${path}"`);
    done();
  });
}
