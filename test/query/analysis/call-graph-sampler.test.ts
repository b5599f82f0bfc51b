/** Calls without an address in a log of which only a sample is looked at, against a plain list of all calls that were sent. */
import { expect, test } from 'vitest';
import { CallGraphSampler, type SampledCallGraph } from '../../../src/query/analysis/call-graph-sampler.ts';
import { traceSamplingInterval } from '../../../src/query/analysis/call-graph.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { CountedNode, nowMs } from '../../store/index/counted-node.ts';
import { bytesField, type Encoded, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { readable } from '../readable-windows.ts';
import { createTestView } from '../stored-windows.ts';

const random = new SeededRandom(35);
const blocks = 200;
const callsPerBlock = 8;
const importedCalls = 80;
/** So many blocks are between two imports, each of services of its own. */
const betweenImports = 9;
const usual = [
  ...[
    { from: 'web', to: 'cart' },
    { from: 'web', to: 'cart' },
    { from: 'web', to: 'search' },
  ],
  ...[
    { from: 'cart', to: 'stock' },
    { from: 'search', to: 'stock' },
  ],
];
const sent = new Map<string, number>();

const idOf = (length: number): Buffer => Buffer.from(Array.from({ length }, () => random.below(256)));

/** Of a sample, only some traces count. */
function sampledTrace(): Buffer {
  for (;;) {
    const id = idOf(16);
    if (computeFingerprint(id) % traceSamplingInterval === 0) return id;
  }
}

/** A call of one service by another, both in the trace. */
function callOf(from: string, to: string, traceId: Buffer): Encoded[] {
  sent.set(`${from} > ${to}`, (sent.get(`${from} > ${to}`) ?? 0) + 1);
  const [call, served] = [idOf(8), idOf(8)];
  const startNs = BigInt(nowMs - random.below(3_000_000)) * 1_000_000n;
  const times = [fixed64Field(7, startNs), fixed64Field(8, startNs + 5_000_000n)];
  const spanOf = (service: string, fields: readonly Encoded[]): Encoded =>
    messageField(1, [
      messageField(1, [encodeAttribute(1, 'service.name', service)]),
      messageField(2, [messageField(2, [bytesField(1, traceId), ...fields, ...times])]),
    ]);
  return [
    spanOf(from, [bytesField(2, call), bytesField(5, `call ${to}`), varintField(6, 3)]),
    spanOf(to, [bytesField(2, served), bytesField(4, call), bytesField(5, 'GET /'), varintField(6, 2)]),
  ];
}

test('are about as many as were sent, also after large imports, and the same wherever index windows begin', async () => {
  const nodes = [6_000, 50_000].map(
    (windowBytes) => new CountedNode(1, { windowBytes, flushWindows: 1, flushEntries: 1_000 }),
  );
  for (const node of nodes) await node.start();
  for (let at = 0; at < blocks; at += 1) {
    const isImport = at % betweenImports === 4;
    const trace = sampledTrace();
    const spans = Array.from({ length: isImport ? importedCalls : callsPerBlock }, () => {
      const { from, to } = isImport ? { from: `import ${at}`, to: `parser ${at}` } : random.pick(usual);
      return callOf(from, to, isImport ? trace : idOf(16));
    });
    for (const node of nodes) await node.take(spans.flat());
  }
  const time = { fromNs: 0n, toNs: BigInt(nowMs) * 1_000_000n };
  const answers: SampledCallGraph[] = [];
  for (const node of nodes) {
    const windows = readable(node, { hours: 0, blocks: 0 });
    const samples = new CallGraphSampler(8_000);
    const find = (): Promise<SampledCallGraph> =>
      node.machine.wait(samples.sample(createTestView(windows, node.machine.platform), time));
    answers.push(await find());
    expect(await find()).toEqual(answers.at(-1));
  }
  const [{ edges, sample }, other] = answers as [SampledCallGraph, SampledCallGraph];
  expect(other.edges).toEqual(edges);
  expect(sample.spans).toBeLessThan(sample.of / 2);
  const found = new Map(edges.map(({ from, to, calls }) => [`${from} > ${to}`, calls]));
  for (const { from, to } of usual) expect(found.keys()).toContain(`${from} > ${to}`);
  expect([...found.keys()].filter((name) => name.startsWith('import'))).not.toEqual([]);
  for (const [name, calls] of found) {
    const due = sent.get(name) ?? 0;
    expect(Math.abs(calls - due), `${name}: ${calls} for ${due}`).toBeLessThan(due / 4);
  }
});

test('on a node that is too busy for all blocks, those that it has seen are the sample, and the next question goes on', async () => {
  const node = new CountedNode(1, { windowBytes: 50_000, flushWindows: 1, flushEntries: 1_000 });
  await node.start();
  for (let at = 0; at < 60; at += 1)
    await node.take(Array.from({ length: callsPerBlock }, () => callOf('busy', 'bee', idOf(16))).flat());
  const time = { fromNs: 0n, toNs: BigInt(nowMs) * 1_000_000n };
  const windows = readable(node, { hours: 0, blocks: 0 });
  for (const runBytes of [1e9, 4_000]) {
    const ask = (samples: CallGraphSampler, isOver: boolean): Promise<SampledCallGraph> =>
      samples.sample(createTestView(windows, node.machine.platform), time, () => isOver);
    const find = (samples: CallGraphSampler, isOver: boolean): Promise<SampledCallGraph> =>
      node.machine.wait(ask(samples, isOver));
    const samples = new CallGraphSampler(runBytes);
    const first = await find(samples, true);
    expect(Math.abs(first.sample.of - 2 * 60 * callsPerBlock)).toBeLessThan(20);
    expect(first.sample.spans).toBeLessThan(first.sample.of / 4);
    expect(first.edges).toMatchObject([{ from: 'busy', to: 'bee' }]);
    expect(await find(samples, false)).toEqual(await find(new CallGraphSampler(runBytes), false));
    // Another question looks at further blocks while the first answer is made.
    const shared = new CallGraphSampler(runBytes);
    const both = Promise.all([ask(shared, true), ask(shared, false)]);
    expect((await node.machine.wait(both))[0]).toEqual(first);
  }
});
