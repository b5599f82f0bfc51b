/**
 * Once traces are deleted, every way to read answers as a node that never had them. Here are two nodes: one with the spans of a shop,
 * and one that got others in the same blocks, and then deleted their traces. The routes come from reading-routes.ts.
 */
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import type { Deletion } from '../../../src/common/api-types.ts';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { jaegerMethods } from '../../../src/api/jaeger/grpc-methods.ts';
import { readExportResponse } from '../../../src/otlp/responses.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { findHashError } from '../../../src/store/log/entry.ts';
import { readSegment } from '../../../src/store/log/log-segment.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { TracePurger } from '../../../src/replication/maintenance/trace-purger.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { eventually } from '../../support/quorate-client.ts';
import { OneNode } from '../one-node.ts';
import {
  ask,
  askTool,
  hexOf,
  hiddenService,
  hiddenSpans,
  hiddenTraces,
  longNamed,
  ownSpans,
  ownTraces,
  pathOf,
  readable,
  send,
  sharedTraces,
  spansOf,
  tailed,
  time,
  together,
  tools,
  withoutPlace,
  word,
} from './reading-routes.ts';

const nobody = '';
/** Reads hide the traces from the beginning. The node removes them from its disk later. */
const cleaning = vi.spyOn(TracePurger.prototype, 'poll').mockReturnValue();

async function deleteTraces(traces: readonly number[]): Promise<void> {
  const headers = { 'content-type': 'application/octet-stream' };
  const body = Buffer.from(traces.map(hexOf).join(''), 'hex');
  const answer = await fetch(`${cleared.url}/api/v1/deletions`, { method: 'POST', headers, body });
  expect(answer.status, await answer.text()).toBe(200);
}

/** Deleted its other traces. */
let cleared: OneNode;
/** Never had others. */
let shop: OneNode;

beforeAll(async () => {
  [cleared, shop] = await Promise.all([OneNode.start({ lookupBlocksMax: 2 }), OneNode.start({ lookupBlocksMax: 2 })]);
  for (const traces of [ownTraces, sharedTraces]) {
    await send(shop, together(traces, ownSpans));
    await send(cleared, Buffer.concat([together(hiddenTraces, hiddenSpans), together(traces, ownSpans)]));
  }
  await send(cleared, spansOf(`${hiddenService}-${'x'.repeat(130)}`, longNamed));
  // What the node remembers of these answers must not be in later ones.
  for (const [route, [question = '']] of Object.entries(readable)) await ask(cleared, pathOf(route, question), nobody);
  expect((await ask(cleared, `/api/v1/traces?${time}`, nobody)).body).toContain(word);
  await deleteTraces(hiddenTraces);
});
afterAll(() => Promise.all([cleared.stop(), shop.stop()]));

describe.each(Object.entries(readable))('%s', (route, questions) => {
  test('answers as if they had never been there', async () => {
    for (const question of questions) {
      const path = pathOf(route, question);
      const answer = await ask(cleared, path, nobody);
      if (!path.includes(word)) expect(JSON.stringify(answer), path).not.toContain(word);
      expect(withoutPlace(answer), path).toEqual(withoutPlace(await ask(shop, path, nobody)));
    }
  });
});

test.each(['', 'error', `!{service:${hiddenService}}`])('a live tail of "%s" does not show them', async (text) => {
  const query = `q=${encodeURIComponent(text)}`;
  const shown = await tailed(cleared, query, nobody);
  expect(shown).toBe(await tailed(shop, query, nobody));
  expect(shown).not.toContain(word);
});

test.each(Object.entries(tools))('the tool %s of an agent does not know them', async (name, questions) => {
  for (const question of questions) {
    const answer = await askTool(cleared, nobody, name, question);
    if (!JSON.stringify(question).includes(word)) expect(answer).not.toContain(word);
    expect(answer).toBe(await askTool(shop, nobody, name, question));
  }
});

test.each([...jaegerMethods.keys()])('%s does not find them', async (path) => {
  const found = { query: { serviceName: '', searchDepth: 1_000 } };
  const asked: Readonly<Record<string, readonly Uint8Array[]>> = {
    GetOperations: [writeObject(jaegerRequests.operations, { service: hiddenService })],
    GetTrace: [...hiddenTraces, ...ownTraces].map((id) =>
      writeObject(jaegerRequests.queryTrace, { traceId: hexOf(id) }),
    ),
    GetTraces: [
      writeObject(jaegerRequests.storageTraces, { query: hiddenTraces.map((id) => ({ traceId: hexOf(id) })) }),
    ],
  };
  const search = writeObject(
    path.includes('storage') ? jaegerRequests.storageSearch : jaegerRequests.querySearch,
    found,
  );
  const messages = asked[path.split('/').at(-1) ?? ''] ?? [path.includes('Find') ? search : new Uint8Array(0)];
  const answersOf = async (node: OneNode): Promise<string> => {
    const client = new GrpcClient(node.grpcAddress);
    const all = await Promise.all(messages.map((message) => client.all(path, message)));
    client.close();
    return all.map((one) => `${one.code} ${Buffer.concat(one.messages).toString('latin1')}`).join('\n');
  };
  const answer = await answersOf(cleared);
  expect(answer).not.toContain(word);
  expect(answer).toBe(await answersOf(shop));
});

test('a copy of the log, for backups and Parquet files, lacks them', async () => {
  const { body } = await fetch(`${cleared.url}/api/v1/log`);
  if (body === null) throw new Error('an answer without a body');
  const { entries } = await readSegment(body);
  const texts: string[] = [];
  for await (const entry of entries) {
    expect(findHashError(entry)).toBeNull();
    if (entry.kind !== 'block') continue;
    const frames = [...new BlockReader(entry.payload, realCodec).frames()];
    texts.push(
      ...[entry.payload, ...frames.map(({ raw }) => raw)].map((bytes) => Buffer.from(bytes).toString('latin1')),
    );
  }
  expect(texts.join('')).toContain('GET /cart');
  expect(texts.join('')).not.toContain(word);
});

test('answers stay the same once the spans are gone from the disk', async () => {
  cleaning.mockRestore();
  await eventually('a clean disk', async () => {
    const answer = await fetch(`${cleared.url}/api/v1/deletions/1`);
    const { nodes } = (await answer.json()) as Deletion;
    return nodes.every(({ state }) => state === 'clean');
  });
  for (const [route, questions] of Object.entries(readable)) {
    const question = questions.find((one) => !one.includes(word));
    if (question === undefined) continue;
    const path = pathOf(route, question);
    expect(withoutPlace(await ask(cleared, path, nobody)), path).toEqual(withoutPlace(await ask(shop, path, nobody)));
  }
});

describe('spans of a deleted trace that come again', () => {
  const again = Buffer.concat([hiddenSpans(hiddenTraces[0] ?? 0), ownSpans(ownTraces[0] ?? 0)]);
  const message = `span 0: trace ${hexOf(hiddenTraces[0] ?? 0)} was deleted, so its spans are not stored any more`;

  test('are refused in a partial success, over HTTP and gRPC', async () => {
    const headers = { 'content-type': 'application/x-protobuf' };
    const answer = await fetch(`${cleared.url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(again) });
    expect(answer.status).toBe(200);
    const partial = { rejectedSpans: 2, message };
    expect(readExportResponse(new Uint8Array(await answer.arrayBuffer()))).toEqual(partial);
    const client = new GrpcClient(cleared.grpcAddress);
    const { code, body } = await client.export(again);
    client.close();
    expect(code).toBe(0);
    expect(readExportResponse(body)).toEqual(partial);
    expect(await cleared.metric('quorate_otlp_spans_rejected_total{reason="deleted"}')).toBe(4);
  });

  test('are refused in the form of Zipkin', async () => {
    const spans = [hiddenTraces[0], 77].map((trace = 0) => ({ traceId: hexOf(trace), id: 'ab'.repeat(8), name: word }));
    const body = JSON.stringify(spans);
    const answer = await fetch(`${cleared.url}/zipkin/api/v2/spans`, { method: 'POST', body });
    expect([answer.status, await answer.text()]).toEqual([202, `1 of 2 spans were not stored: ${message}\n`]);
  });
});
