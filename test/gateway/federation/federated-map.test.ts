/**
 * To build the service map, a gateway samples calls to find the services behind each address, and caches the result.
 * It is not notified of deletions, but the map must still reflect them.
 */
import { expect, onTestFinished, test } from 'vitest';
import type { MapNode } from '../../../src/common/api-types.ts';
import { hourMs, minuteMs } from '../../../src/common/units.ts';
import { FederatedCells } from './federated-cells.ts';

/** Samples are cached only after their time range has ended. */
const fromMs = hourMs * Math.floor(Date.now() / hourMs - 2);
const [keptId, deletedId] = ['1'.repeat(32), '2'.repeat(32)];

const createAttributes = (key: string, stringValue: string): object[] => [{ key, value: { stringValue } }];

function createCall(traceId: string, callee: string): object[] {
  const timeNs = `${fromMs + minuteMs}000000`;
  const wrapSpan = (service: string, span: object): object => ({
    resource: { attributes: createAttributes('service.name', service) },
    scopeSpans: [{ spans: [{ traceId, name: 'GET', startTimeUnixNano: timeNs, endTimeUnixNano: timeNs, ...span }] }],
  });
  return [
    wrapSpan('web', { spanId: 'a'.repeat(16), kind: 3, attributes: createAttributes('server.address', 'proxy') }),
    wrapSpan(callee, { spanId: 'b'.repeat(16), parentSpanId: 'a'.repeat(16), kind: 2 }),
  ];
}

test('an estimated map omits a service whose traces were deleted directly on a node', async () => {
  const cells = await FederatedCells.start(1);
  onTestFinished(() => cells.stop());
  // Hide the `backends` field, in which the cell lists the services behind an address, so that the gateway must sample.
  cells.responseTransforms.set(0, (body) =>
    Buffer.from(body.toString('latin1').replace('"backends"', '"ignored"'), 'latin1'),
  );
  const post = async (path: string, body: object): Promise<void> => {
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
    expect((await fetch(`${cells.nodes[0]?.url}${path}`, request)).status).toBe(200);
  };
  const listNodes = async (): Promise<string[]> => {
    const response = await fetch(`${cells.url}/api/v1/map?from=${fromMs}000000&to=${fromMs + hourMs}000000`);
    const { nodes } = (await response.json()) as { readonly nodes: readonly MapNode[] };
    return nodes.map(({ name }) => name).toSorted();
  };
  await post('/v1/traces', { resourceSpans: [...createCall(keptId, 'cards'), ...createCall(deletedId, 'loans')] });
  expect(await listNodes()).toEqual(['cards', 'loans', 'proxy', 'web']);
  await post('/api/v1/deletions', { traceId: deletedId });
  expect(await listNodes()).toEqual(['cards', 'web']);
});
