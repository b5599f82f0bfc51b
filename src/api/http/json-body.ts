/**
 * Bounds the size and nesting of JSON request bodies before they are parsed. JSON.parse runs on the main thread, and
 * deeply nested input takes about 50 times its size in memory. Exports are streamed, and have limits of their own.
 */
import type { FastifyInstance } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';

/** Replaces Fastify's JSON parser. The size limit also applies on routes that allow larger bodies of other types. */
export function limitJsonBodies(server: FastifyInstance): void {
  const parse = server.getDefaultJsonParser('error', 'error');
  server.addContentTypeParser<string>('application/json', { parseAs: 'string' }, (request, body, done) => {
    if (Buffer.byteLength(body) > limits.jsonBodyBytesMax) {
      const message = `the JSON body exceeds ${limits.jsonBodyBytesMax} bytes`;
      done(new QuorateError('too-large', message, { limit: 'jsonBodyBytesMax' }));
      return;
    }
    const error = findNestingError(body);
    if (error === null) void parse(request, body, done);
    else done(error);
  });
}

/** Returns the error for a body that is nested too deeply to be parsed, or null. */
export function findNestingError(json: string): QuorateError | null {
  const maxDepth = limits.jsonBodyDepthMax;
  return isNestedDeeperThan(json, maxDepth)
    ? badRequest(`the JSON body is nested more than ${maxDepth} levels deep`, { limit: 'jsonBodyDepthMax' })
    : null;
}

function isNestedDeeperThan(json: string, maxDepth: number): boolean {
  let depth = 0;
  let isInString = false;
  for (let index = 0; index < json.length && depth <= maxDepth; index += 1) {
    const character = json[index];
    if (character === '"') isInString = !isInString;
    else if (isInString) index += character === '\\' ? 1 : 0;
    else if (character === '[' || character === '{') depth += 1;
    else if (character === ']' || character === '}') depth -= 1;
  }
  return depth > maxDepth;
}
