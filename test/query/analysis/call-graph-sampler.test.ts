/**
 * Rollups cannot count a call whose client span has no server address, so the service map estimates such calls from a
 * sample. These tests compare the estimates with the calls that were sent.
 */
import { expect, test } from 'vitest';
import { CallGraphSampler, type SampledCallGraph } from '../../../src/query/analysis/call-graph-sampler.ts';
import { traceSamplingInterval } from '../../../src/query/analysis/call-graph.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { IndexedNode, nowMs } from '../../store/index/indexed-node.ts';
import {
  bytesField,
  type EncodedProtobuf,
  fixed64Field,
  messageField,
  varintField,
} from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { getRollupWindows } from '../node-windows.ts';
import { createTestView } from '../stored-windows.ts';

const random = new SeededRandom(35);
const blockCount = 200;
const callsPerBlock = 8;
const callsPerImport = 80;
/** Number of blocks between two bulk imports. Each import has its own services. */
const importInterval = 9;
const regularCalls = [
  { from: 'web', to: 'cart' },
  { from: 'web', to: 'cart' },
  { from: 'web', to: 'search' },
  { from: 'cart', to: 'stock' },
  { from: 'search', to: 'stock' },
];
const sentCounts = new Map<string, number>();

const generateId = (length: number): Buffer => Buffer.from(Array.from({ length }, () => random.below(256)));

/** Returns a trace ID that the sampler selects. */
function generateSampledTraceId(): Buffer {
  for (;;) {
    const id = generateId(16);
    if (computeFingerprint(id) % traceSamplingInterval === 0) return id;
  }
}

/** Records a call between two services, and returns its client and server spans. */
function createCall(from: string, to: string, traceId: Buffer): EncodedProtobuf[] {
  sentCounts.set(`${from} > ${to}`, (sentCounts.get(`${from} > ${to}`) ?? 0) + 1);
  const [clientSpanId, serverSpanId] = [generateId(8), generateId(8)];
  const startNs = BigInt(nowMs - random.below(3_000_000)) * 1_000_000n;
  const times = [fixed64Field(7, startNs), fixed64Field(8, startNs + 5_000_000n)];
  const encodeSpan = (service: string, fields: readonly EncodedProtobuf[]): EncodedProtobuf =>
    messageField(1, [
      messageField(1, [encodeAttribute(1, 'service.name', service)]),
      messageField(2, [messageField(2, [bytesField(1, traceId), ...fields, ...times])]),
    ]);
  return [
    encodeSpan(from, [bytesField(2, clientSpanId), bytesField(5, `call ${to}`), varintField(6, 3)]),
    encodeSpan(to, [
      bytesField(2, serverSpanId),
      bytesField(4, clientSpanId),
      bytesField(5, 'GET /'),
      varintField(6, 2),
    ]),
  ];
}

test('estimates call counts closely, even after large imports, and independently of window boundaries', async () => {
  const nodes = [6_000, 50_000].map(
    (windowBytes) => new IndexedNode(1, { windowBytes, flushWindows: 1, flushEntries: 1_000 }),
  );
  for (const node of nodes) await node.start();
  for (let block = 0; block < blockCount; block += 1) {
    const isImport = block % importInterval === 4;
    const trace = generateSampledTraceId();
    const spans = Array.from({ length: isImport ? callsPerImport : callsPerBlock }, () => {
      const { from, to } = isImport ? { from: `import ${block}`, to: `parser ${block}` } : random.pick(regularCalls);
      return createCall(from, to, isImport ? trace : generateId(16));
    });
    for (const node of nodes) await node.append(spans.flat());
  }
  const time = { fromNs: 0n, toNs: BigInt(nowMs) * 1_000_000n };
  const results: SampledCallGraph[] = [];
  for (const node of nodes) {
    const windows = getRollupWindows(node, { hours: 0, blocks: 0 });
    const sampler = new CallGraphSampler(8_000);
    const sampleCalls = (): Promise<SampledCallGraph> =>
      node.machine.wait(sampler.sample(createTestView(windows, node.machine.platform), time));
    results.push(await sampleCalls());
    expect(await sampleCalls()).toEqual(results.at(-1));
  }
  const [{ edges, sample }, secondResult] = results as [SampledCallGraph, SampledCallGraph];
  expect(secondResult.edges).toEqual(edges);
  expect(sample.spans).toBeLessThan(sample.of / 2);
  const estimates = new Map(edges.map(({ from, to, calls }) => [`${from} > ${to}`, calls]));
  for (const { from, to } of regularCalls) expect(estimates.keys()).toContain(`${from} > ${to}`);
  expect([...estimates.keys()].filter((name) => name.startsWith('import'))).not.toEqual([]);
  for (const [name, calls] of estimates) {
    const expected = sentCounts.get(name) ?? 0;
    expect(Math.abs(calls - expected), `${name}: ${calls} for ${expected}`).toBeLessThan(expected / 4);
  }
});

test('samples only the blocks read before the deadline, and resumes with the next request', async () => {
  const node = new IndexedNode(1, { windowBytes: 50_000, flushWindows: 1, flushEntries: 1_000 });
  await node.start();
  for (let block = 0; block < 60; block += 1)
    await node.append(Array.from({ length: callsPerBlock }, () => createCall('busy', 'bee', generateId(16))).flat());
  const time = { fromNs: 0n, toNs: BigInt(nowMs) * 1_000_000n };
  const windows = getRollupWindows(node, { hours: 0, blocks: 0 });
  // The sampler reads runs of consecutive blocks. Test one run that covers the whole log, and many short ones.
  for (const runBytes of [1e9, 4_000]) {
    const startSampling = (sampler: CallGraphSampler, isExpired: boolean): Promise<SampledCallGraph> =>
      sampler.sample(createTestView(windows, node.machine.platform), time, () => isExpired);
    const sampleCalls = (sampler: CallGraphSampler, isExpired: boolean): Promise<SampledCallGraph> =>
      node.machine.wait(startSampling(sampler, isExpired));
    const sampler = new CallGraphSampler(runBytes);
    const first = await sampleCalls(sampler, true);
    expect(Math.abs(first.sample.of - 2 * 60 * callsPerBlock)).toBeLessThan(20);
    expect(first.sample.spans).toBeLessThan(first.sample.of / 4);
    expect(first.edges).toMatchObject([{ from: 'busy', to: 'bee' }]);
    expect(await sampleCalls(sampler, false)).toEqual(await sampleCalls(new CallGraphSampler(runBytes), false));
    // A concurrent request reads more blocks while the first result is being computed.
    const sharedSampler = new CallGraphSampler(runBytes);
    const both = Promise.all([startSampling(sharedSampler, true), startSampling(sharedSampler, false)]);
    expect((await node.machine.wait(both))[0]).toEqual(first);
  }
});
