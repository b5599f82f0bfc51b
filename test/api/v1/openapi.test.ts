/** The OpenAPI document is served by nodes and gateways, is self-contained, and agrees with the parameter parsers. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { buildOpenApiDocument } from '../../../src/api/v1/openapi.ts';
import type { Route } from '../../../src/api/v1/route.ts';
import { routes } from '../../../src/api/v1/routes.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { TestNode } from '../test-node.ts';

interface Document {
  readonly paths: Record<string, Record<string, { readonly operationId: string }>>;
}

const json = JSON.stringify(buildOpenApiDocument());
const document = JSON.parse(json) as Document;

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(() => node.stop());

test('a node and a gateway serve the document', async () => {
  const gateway = await TestGateway.start({ members: [node.url] });
  onTestFinished(() => gateway.stop());
  for (const { url } of [node, gateway]) {
    const response = await fetch(`${url}/api/v1/openapi.json`);
    expect(response.headers.get('content-type')).toMatch(/^application\/json/);
    expect(await response.json()).toEqual(document);
  }
});

test('the document has one operation for each route', () => {
  const operations = Object.values(document.paths).flatMap((methods) => Object.values(methods));
  expect(operations.map(({ operationId }) => operationId).toSorted()).toEqual(Object.keys(routes).toSorted());
});

test('every reference resolves within the document', () => {
  const resolve = (reference: string): unknown =>
    reference
      .split('/')
      .slice(1)
      .reduce<unknown>((parent, key) => (parent as Record<string, unknown> | undefined)?.[key], document);
  const references = [...json.matchAll(/"\$ref":"([^"]*)"/g)].map(([, reference = '']) => reference);
  expect(references).not.toEqual([]);
  expect(references.filter((reference) => resolve(reference) === undefined)).toEqual([]);
});

test.each(Object.entries<Route>(routes))('%s parses the documented defaults, choices and bounds', (_id, route) => {
  for (const [name, { schema, parse }] of Object.entries(route.query ?? {})) {
    const documented = z.toJSONSchema(schema, { io: 'input' });
    const parseValue = (value: unknown): unknown => parse({ [name]: String(value) }, name, 0);
    if (schema.safeParse(undefined).success) expect(() => parse({}, name, 0), name).not.toThrow();
    else expect(() => parse({}, name, 0), name).toThrow();
    if (documented.default !== undefined) expect(parse({}, name, 0), name).toBe(documented.default);
    const booleans = documented.type === 'boolean' ? [documented.const ?? [true, false]].flat() : [];
    const toParsed = (value: unknown): unknown => (name === 'archive' ? (value === true ? 'always' : 'never') : value);
    for (const value of [...(documented.enum ?? []), ...booleans])
      expect(parseValue(value), name).toBe(toParsed(value));
    const { minimum, maximum } = documented;
    if (minimum !== undefined) expect(parseValue(minimum), name).toBe(minimum);
    if (maximum !== undefined && maximum < Number.MAX_SAFE_INTEGER) {
      expect(parseValue(maximum), name).toBe(maximum);
      expect(() => parseValue(maximum + 1), name).toThrow();
    }
  }
});

test('every number that can exceed 32 bits has a 64-bit format', () => {
  const formats = new Set<string>();
  JSON.parse(json, (_, schema: { type?: unknown; format?: string; maximum?: number } | null) => {
    const types = [schema?.type].flat();
    if (types.includes('number') || (types.includes('integer') && (schema?.maximum ?? 0) >= 2 ** 31))
      formats.add(schema?.format ?? 'none');
    return schema;
  });
  expect(formats).toEqual(new Set(['double', 'int64']));
});

test('the trace routes for clients have the tag Traces, which names their class in a generated client', () => {
  for (const [path, methods] of Object.entries(document.paths))
    if (path.startsWith('/api/v1/traces') && path !== '/api/v1/traces/join')
      expect(Object.values(methods as object), path).toMatchObject([{ tags: ['Traces'] }]);
});

test.each([
  ['/api/v1/traces/join', 'Supporting'],
  ['/api/v1/cluster/archive/journal', 'Supporting'],
  ['/api/v1/deletions/allowed', 'Supporting'],
  ['/api/v1/deletions/found', 'Deletions'],
  ['/api/v1/alerts/test', 'Alerts'],
  ['/api/v1/export/groups', 'Exports'],
  ['/api/v1/backups/{id}', 'Cluster'],
])('%s has the tag %s', (path, tag) => {
  expect(Object.values(document.paths[path] as object)).toMatchObject([{ tags: [tag] }]);
});
