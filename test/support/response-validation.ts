/**
 * Validates every /api/v1 response of every node and gateway in this process against the schema that its route
 * declares. Undeclared fields, media types and `Quorate-*` headers are violations. Streams are observed without being
 * consumed, so backpressure is unchanged.
 */
import { subscribe } from 'node:diagnostics_channel';
import { Readable } from 'node:stream';
import type { FastifyInstance, FastifyReply } from 'fastify';
import { z } from 'zod';
import { cellStreamContentType, snapshotHeader } from '../../src/api/query/cell-stream.ts';
import { queryTimeout } from '../../src/api/v1/fields.ts';
import type { Route, SchemaName } from '../../src/api/v1/route.ts';
import * as schemas from '../../src/api/v1/schemas/index.ts';
import { strictServicesHeader } from '../../src/api/auth/strict-services.ts';
import { strictTenantsHeader } from '../../src/common/tenants.ts';

/** Validation blocks the event loop that the server also uses, so only this many bytes of a response are checked. */
const maxCheckedBytes = 256 * 1_024;

/** Any route can return these, so no route declares them. */
const routeIndependentHeaders = [
  'quorate-ignored-parameters',
  snapshotHeader,
  strictTenantsHeader,
  strictServicesHeader,
];

const violations = new Set<string>();

/** Returns and clears the violations found so far. */
export function drainViolations(): string[] {
  const result = [...violations];
  violations.clear();
  return result;
}

/** Returns the schema violations of a response. If the body is incomplete, only its complete lines are checked. */
export function findViolations(route: Route, status: number, type: string, body: string, isComplete = true): string[] {
  const { json, eventBatch, lines, events, binary } = route.response;
  const completeBodies = isComplete ? [body] : [];
  const completeLines = body.split('\n').slice(0, -1);
  const formats: Record<string, [SchemaName | undefined, string[]]> = {
    'application/json': [status === 200 ? json : 'errorResponse', completeBodies],
    'application/cloudevents-batch+json': [eventBatch, completeBodies],
    'application/x-ndjson': [lines, completeLines],
    'text/event-stream': [events, completeLines.flatMap((line) => /^data: ?(.+)/.exec(line)?.[1] ?? [])],
  };
  if (status === 200 && [binary].flat().includes(type)) return [];
  const isLongQuery = route.query?.['timeout'] === queryTimeout;
  if (isLongQuery && type === cellStreamContentType) return [];
  if (isLongQuery && type === 'application/x-ndjson')
    return completeLines.flatMap((line) => checkQueryLine(route, line));
  const [name, documents = []] = formats[type] ?? [];
  if (name === undefined) return [`undeclared media type "${type}"`];
  return documents.flatMap((document) => checkDocument(name, JSON.parse(document)));
}

function checkDocument(name: SchemaName, document: unknown): string[] {
  // oxlint-disable-next-line import/namespace -- The type of the name guarantees that the export exists.
  const schema: z.ZodType = schemas[name];
  const { error } = schema.safeParse(document);
  return error === undefined ? [] : [z.prettifyError(error).slice(0, 500)];
}

/** Without `timeout`, some routes stream lines of their own. */
function checkQueryLine({ response: { json = 'queryLine', lines } }: Route, text: string): string[] {
  const line = JSON.parse(text) as Record<string, unknown>;
  const { gaps: _gaps, ...result } = line;
  if (lines !== undefined && checkDocument(lines, line).length === 0) return [];
  if ('progress' in line) return 'partial' in line ? checkDocument(json, line['partial']) : [];
  return checkDocument('error' in line ? 'errorResponse' : json, result);
}

function findUndeclaredHeaders({ response }: Route, reply: FastifyReply): string[] {
  const declaredHeaders = Object.keys(response.headers ?? {}).map((name) => name.toLowerCase());
  return Object.keys(reply.getHeaders())
    .filter((name) => /^(quorate-|link$)/.test(name) && !routeIndependentHeaders.includes(name))
    .filter((name) => !declaredHeaders.includes(name))
    .map((name) => `undeclared header ${name}`);
}

function observeStream(stream: Readable, check: (body: string, isComplete: boolean) => void): void {
  const chunks: Buffer[] = [];
  let bytes = 0;
  const emit = stream.emit.bind(stream) as (event: string, ...values: unknown[]) => boolean;
  stream.emit = (event: string, ...values: unknown[]) => {
    if (event === 'data' && bytes <= maxCheckedBytes) {
      const chunk = Buffer.from(values[0] as Uint8Array);
      chunks.push(chunk);
      bytes += chunk.length;
    }
    if (event === 'close') check(Buffer.concat(chunks).toString(), stream.readableEnded && bytes <= maxCheckedBytes);
    return emit(event, ...values);
  };
}

function observeResponse(route: Route, reply: FastifyReply, payload: unknown): void {
  const status = reply.statusCode;
  const [type = ''] = String(reply.getHeader('content-type')).split(';');
  const report = (problems: readonly string[]): void => {
    for (const problem of problems) violations.add(`${route.method} ${route.path} ${status}: ${problem}`);
  };
  const check = (body: string, isComplete: boolean): void => {
    try {
      report(findViolations(route, status, type, body, isComplete));
    } catch (error) {
      report([String(error)]);
    }
  };
  if (status === 200) report(findUndeclaredHeaders(route, reply));
  if (payload instanceof Readable) observeStream(payload, check);
  else if (typeof payload === 'string' || payload instanceof Uint8Array)
    check(Buffer.from(payload.slice(0, maxCheckedBytes)).toString(), payload.length <= maxCheckedBytes);
}

subscribe('fastify.initialization', (message) => {
  // This hook is added first, so it runs before compression.
  (message as { fastify: FastifyInstance }).fastify.addHook('onSend', (request, reply, payload, done) => {
    const route = request.routeOptions.config.declaration;
    // A gateway may relay a compressed response, which the node's own hook has already checked.
    if (route !== undefined && request.method !== 'HEAD' && !isCompressed(reply))
      observeResponse(route, reply, payload);
    done(null, payload);
  });
});

const isCompressed = (reply: FastifyReply): boolean =>
  (reply.getHeader('content-encoding') ?? 'identity') !== 'identity';
