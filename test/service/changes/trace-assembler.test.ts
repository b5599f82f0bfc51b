/** The assembler buffers spans in packed form until their trace is complete, and must return them unchanged. */
import { inspect } from 'node:util';
import { expect, test } from 'vitest';
import { TraceAssembler } from '../../../src/service/changes/trace-assembler.ts';
import {
  noParent,
  type WatchedResource,
  unknownParent,
  type WatchedSpan,
} from '../../../src/service/changes/watched-span.ts';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { visitBlockSpans } from '../../../src/query/spans/block-spans.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { BankRound, roundStartMs } from './bank-round.ts';
import { toJsonExport } from './span-export.ts';
import { Visibility } from '../../../src/query/visibility.ts';

const shop: WatchedResource = { service: 'shop', attributes: new Map([['host.name', 'a']]) };
const request: WatchedSpan = {
  ...{
    resource: shop,
    name: 'pay',
    kind: 2,
    peer: null,
    startMs: roundStartMs,
    durationMs: 3,
    hasFailed: true,
    parent: noParent,
  },
  attributes: new Map([['tenant.id', 'birch']]),
};

/** Adds the spans of an export to the assembler, as one block. */
function send(assembler: TraceAssembler, sent: object, nowMs: number): void {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  const { request: body } = decodeJsonExport(Buffer.from(JSON.stringify(sent)), limits);
  builder.add(body, walkExportSync(body, limits));
  const block = new BlockReader(builder.seal(1, nowMs, 2).payload, realCodec);
  runSync(visitBlockSpans(block, Visibility.all, (span) => assembler.add(span, nowMs)));
}

const msToUs = (ms: number): number => Math.round(ms * 1_000);

/** Rounds times to the precision of an export, and identifies each parent by its start time. */
const normalize = (trace: readonly WatchedSpan[]): unknown[] =>
  trace.map(
    ({
      resource: { service, attributes: resourceAttributes },
      name,
      kind,
      peer,
      startMs,
      durationMs,
      hasFailed,
      attributes,
      parent,
    }) => ({
      ...{ service, resourceAttributes, name, kind, to: peer, hasFailed, attributes, startUs: msToUs(startMs) },
      durationUs: msToUs(startMs + durationMs) - msToUs(startMs),
      parent: parent < 0 ? parent : msToUs(trace[parent]?.startMs ?? 0),
    }),
  );

/** Sorts the spans, because the assembler returns them in the order of their exports. */
const formatSorted = (traces: readonly (readonly WatchedSpan[])[]): string[] =>
  traces.flatMap((trace) => normalize(trace).map((span) => inspect(span, { breakLength: Infinity }))).toSorted();

test('returns complete traces while other traces are still arriving', () => {
  const assembler = new TraceAssembler();
  const sent: (readonly WatchedSpan[])[] = [];
  const completed: (readonly WatchedSpan[])[] = [];
  const traces = new BankRound(3, { hasFaults: true }).generateTraces();
  for (let nowMs = roundStartMs; nowMs < roundStartMs + 60_000; nowMs += 5_000) {
    const batch = Array.from({ length: 5 }, () => traces.next().value ?? []);
    sent.push(...batch);
    send(assembler, toJsonExport(batch, 0), nowMs);
    completed.push(...assembler.takeCompleted(nowMs));
  }
  completed.push(...assembler.takeCompleted(Infinity));
  expect(completed).toHaveLength(60);
  const [actual, expected] = [formatSorted(completed), formatSorted(sent)];
  expect(actual.filter((span, index) => span !== expected[index]).slice(0, 2)).toEqual([]);
  expect(actual).toHaveLength(expected.length);
});

test('deduplicates a resent span, and links it to a parent that arrives later', () => {
  const assembler = new TraceAssembler();
  const call = { ...request, kind: 3, parent: 0, peer: { key: 'peer.service', value: 'bank' }, attributes: new Map() };
  const sent = toJsonExport([[request, call]], 0) as { resourceSpans: { scopeSpans: { spans: object[] }[] }[] };
  const [parent, child] = sent.resourceSpans[0]?.scopeSpans[0]?.spans ?? [];
  const exportWithOnly = (span: object | undefined) => ({
    resourceSpans: [{ ...sent.resourceSpans[0], scopeSpans: [{ spans: [span] }] }],
  });
  for (const span of [child, parent, child]) send(assembler, exportWithOnly(span), 0);
  expect([...assembler.takeCompleted(14_999)]).toEqual([]);
  expect([...assembler.takeCompleted(15_000)].map(normalize)).toEqual([normalize([{ ...call, parent: 1 }, request])]);
  send(assembler, exportWithOnly(child), 0);
  expect([...assembler.takeCompleted(15_000)].map(normalize)).toEqual([
    normalize([{ ...call, parent: unknownParent }]),
  ]);
});

test('converts numbers and booleans to strings, and omits long strings, arrays and event attributes', () => {
  const assembler = new TraceAssembler();
  const values = [{ intValue: '-5' }, { doubleValue: 1.5 }, { boolValue: true }, { stringValue: 'x'.repeat(65) }];
  const attributes = [...values, { arrayValue: { values: [{ intValue: '1' }] } }, { stringValue: '' }].map(
    (value, index) => ({ key: `key ${index}`, value }),
  );
  const ids = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), name: 'pay', kind: 2 };
  const events = [{ timeUnixNano: '1', name: 'said', attributes: [{ key: 'odd', value: { stringValue: 'y' } }] }];
  send(assembler, { resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, events, attributes }] }] }] }, 0);
  const [[span] = []] = assembler.takeCompleted(15_000);
  expect([...(span?.attributes ?? [])]).toEqual([
    ['key 0', '-5'],
    ['key 1', '1.5'],
    ['key 2', 'true'],
    ['key 5', ''],
  ]);
});

test('keeps long names and many attributes, and evicts the oldest traces when over the memory limit', () => {
  const assembler = new TraceAssembler();
  const name = 'é'.repeat(100_000);
  const attributes = new Map(Array.from({ length: 100 }, (_, index) => [`key ${index}`, `value ${index}`]));
  for (let number = 0; number < 46; number += 1)
    send(
      assembler,
      toJsonExport([[{ ...request, name: `${name}${number}`, attributes, startMs: roundStartMs + number }]], 0),
      0,
    );
  const names = [...assembler.takeCompleted(0)].map(([span]) =>
    span?.name === undefined ? '' : span.name.slice(name.length),
  );
  expect(names).toEqual(Array.from({ length: names.length }, (_, number) => `${number}`));
  expect(names.length).toBeGreaterThan(3);
  expect(names.length).toBeLessThan(10);
  const [next] = assembler.takeCompleted(15_000);
  expect(next?.[0]?.attributes).toEqual(attributes);
});

test('evicts cached resources by their size', () => {
  const assembler = new TraceAssembler();
  const intern = (resource: WatchedResource): WatchedResource | undefined => {
    send(assembler, toJsonExport([[{ ...request, resource }]], 0), 0);
    return [...assembler.takeCompleted(Infinity)][0]?.[0]?.resource;
  };
  const cached = intern(shop);
  expect(intern(shop)).toBe(cached);
  for (let number = 0; number < 20; number += 1)
    intern({ service: `job-${number}`, attributes: new Map([['process.command_line', 'x'.repeat(900_000)]]) });
  expect(intern(shop)).not.toBe(cached);
});
