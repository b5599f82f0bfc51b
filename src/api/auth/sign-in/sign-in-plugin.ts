import type { FastifyPluginAsync } from 'fastify';
import type { Audit } from '../audit.ts';

/** The routes where people sign in and out. */
export type SignInPlugin = FastifyPluginAsync<{ readonly audit: Audit }>;
