import type { FastifyPluginAsync } from 'fastify';
import type { AuditLog } from '../audit.ts';

/** The Fastify plugin with the sign-in and sign-out routes. */
export type SignInPlugin = FastifyPluginAsync<{ readonly audit: AuditLog }>;
