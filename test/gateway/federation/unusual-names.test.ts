/** A gateway forwards unusual names to its cells, including service names that cannot be a URL path segment. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { TestNode } from '../../api/test-node.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { deepTest } from '../../support/depth.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestGateway } from '../test-gateway.ts';

const directory = createTestDirectory('unusual-names', afterAll);
const cases = [
  { label: 'empty', name: '' },
  { label: 'dot', name: '.' },
  { label: 'two-dots', name: '..' },
  { label: 'slashes', name: '/a//b/' },
  { label: 'reserved-characters', name: '%2f?a=b#c;d+ e' },
  { label: 'route-name', name: 'red' },
  { label: 'long-when-encoded', name: '/é'.repeat(300) },
  { label: 'long', name: 'x'.repeat(limits.keyBytesMax + 1) },
];
const isAttributeName = (name: string): boolean => name !== '' && name.length <= limits.keyBytesMax;
const nowMs = Date.now();
let nodes: TestNode[];
let gateway: TestGateway;

beforeAll(async () => {
  nodes = await Promise.all([TestNode.start(), TestNode.start()]);
  for (const [cell, { url }] of nodes.entries()) {
    const spans = cases.map(({ label, name }) => ({
      trace: `${label}-${cell}`,
      id: `${label}-${cell}`,
      service: name,
      kind: 2,
      values: isAttributeName(name) ? { [name]: `${label}-${cell}` } : {},
      startNs: toNs(nowMs),
      endNs: toNs(nowMs + 1),
    }));
    await sendSpans(url, spans);
  }
  const cellsFile = join(directory, 'cells.json');
  const cells = nodes.map(({ url }, cell) => ({ name: `c${cell}`, state: 'write', urls: [url] }));
  writeFileSync(cellsFile, JSON.stringify({ cells }));
  gateway = await TestGateway.start({ cells: cellsFile });
});
afterAll(async () => {
  await gateway.stop();
  await Promise.all(nodes.map((node) => node.stop()));
});

describe.each(cases)('the service name $label', ({ label, name }) => {
  const operations = [{ name: `${label}-0` }, { name: `${label}-1` }];
  const service = name || 'missing-service-name';

  test('has the rates of both cells', async () => {
    const body = await getJson(`${gateway.url}/api/v1/services/red`, { service: name });
    expect(body).toMatchObject({ series: operations });
  });

  test('has the operations of both cells in Jaeger', async () => {
    expect(await getJson(`${gateway.url}/jaeger/api/operations`, { service })).toMatchObject({ data: operations });
  });

  test('has the operations of both cells on the Monitor page', async () => {
    const body = await getJson(`${gateway.url}/jaeger/api/metrics/calls`, { service, groupByOperation: 'true' });
    const metrics = operations.map(({ name: value }) => ({ labels: [{ value }, { value: service }] }));
    expect(body).toMatchObject({ metrics });
  });

  deepTest('has the operations of both cells in `quorate services`', async () => {
    const { stdout, stderr } = await runCli(['services', name, '--url', gateway.url, '--json']);
    expect(stderr).toBe('');
    expect(JSON.parse(stdout)).toMatchObject({ operations });
  });
});

test.each(cases.filter(({ name }) => isAttributeName(name)))(
  'the attribute name $label has the values of both cells',
  async ({ label, name }) => {
    const values = await getJson(`${gateway.url}/zipkin/api/v2/autocompleteValues`, { key: name });
    expect(values).toEqual([`${label}-0`, `${label}-1`]);
  },
);

test('rejects a request without a service, as sent by a client that normalizes /services/./red', async () => {
  expect((await fetch(`${gateway.url}/api/v1/services/./red`)).status).toBe(400);
});

test.each(cases)('every API lists the values of the attribute name $label as a node does', async ({ name }) => {
  const key = encodeURIComponent(name);
  for (const path of [
    `/api/v1/attributes/values?key=${key}`,
    `/zipkin/api/v2/autocompleteValues?key=${key}`,
    `/tempo/api/search/tag/${key}/values`,
    `/tempo/api/v2/search/tag/span.${key}/values`,
  ]) {
    const [actual, expected] = await Promise.all([gateway.url, nodes[0]?.url].map((url) => fetch(url + path)));
    expect.soft(actual?.status, path.slice(0, 60)).toBe(expected?.status);
  }
  const { values } = await getJson<{ values: unknown[] }>(`${gateway.url}/api/v1/attributes/values`, { key: name });
  expect(values).toHaveLength(isAttributeName(name) ? 2 : 0);
});
