/** Spans wait as bytes until their trace is complete, and come back as they were sent. */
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
import { visitBlockSpans } from '../../../src/query/scan/block-spans.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { BankRound, roundStartMs } from './bank-round.ts';
import { exportOf } from './span-export.ts';
import { Visibility } from '../../../src/query/visibility.ts';

const place: WatchedResource = { service: 'shop', attributes: new Map([['host.name', 'a']]) };
const request: WatchedSpan = {
  ...{
    resource: place,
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

/** One block for each export. */
function send(open: TraceAssembler, sent: object, nowMs: number): void {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  const { request: body } = decodeJsonExport(Buffer.from(JSON.stringify(sent)), limits);
  builder.add(body, walkExportSync(body, limits));
  const block = new BlockReader(builder.seal(1, nowMs, 2).payload, realCodec);
  runSync(visitBlockSpans(block, Visibility.all, (span) => open.add(span, nowMs)));
}

const usOf = (ms: number): number => Math.round(ms * 1_000);

/** Without what the export rounds away, and with the parent by its start. */
const plain = (trace: readonly WatchedSpan[]): unknown[] =>
  trace.map(
    ({
      resource: { service, attributes: of },
      name,
      kind,
      peer,
      startMs,
      durationMs,
      hasFailed,
      attributes,
      parent,
    }) => ({
      ...{ service, of, name, kind, to: peer, hasFailed, attributes, startUs: usOf(startMs) },
      tookUs: usOf(startMs + durationMs) - usOf(startMs),
      parent: parent < 0 ? parent : usOf(trace[parent]?.startMs ?? 0),
    }),
  );

/** The spans of a trace come back in the order of their exports. */
const inOrder = (traces: readonly (readonly WatchedSpan[])[]): string[] =>
  traces.flatMap((trace) => plain(trace).map((span) => inspect(span, { breakLength: Infinity }))).toSorted();

test('the traces of a bank come back complete, while others begin', () => {
  const open = new TraceAssembler();
  const sent: (readonly WatchedSpan[])[] = [];
  const taken: (readonly WatchedSpan[])[] = [];
  const traces = new BankRound(3, { hasFaults: true }).traces();
  for (let nowMs = roundStartMs; nowMs < roundStartMs + 60_000; nowMs += 5_000) {
    const batch = Array.from({ length: 5 }, () => traces.next().value ?? []);
    sent.push(...batch);
    send(open, exportOf(batch, 0), nowMs);
    taken.push(...open.takeCompleted(nowMs));
  }
  taken.push(...open.takeCompleted(Infinity));
  expect(taken).toHaveLength(60);
  const [found, expected] = [inOrder(taken), inOrder(sent)];
  expect(found.filter((span, at) => span !== expected[at]).slice(0, 2)).toEqual([]);
  expect(found).toHaveLength(expected.length);
});

test('a span that was sent twice counts once, and its parent may come later', () => {
  const open = new TraceAssembler();
  const call = { ...request, kind: 3, parent: 0, peer: { key: 'peer.service', value: 'bank' }, attributes: new Map() };
  const sent = exportOf([[request, call]], 0) as { resourceSpans: { scopeSpans: { spans: object[] }[] }[] };
  const [parent, child] = sent.resourceSpans[0]?.scopeSpans[0]?.spans ?? [];
  const only = (span: object | undefined) => ({
    resourceSpans: [{ ...sent.resourceSpans[0], scopeSpans: [{ spans: [span] }] }],
  });
  for (const span of [child, parent, child]) send(open, only(span), 0);
  expect([...open.takeCompleted(14_999)]).toEqual([]);
  expect([...open.takeCompleted(15_000)].map(plain)).toEqual([plain([{ ...call, parent: 1 }, request])]);
  send(open, only(child), 0);
  expect([...open.takeCompleted(15_000)].map(plain)).toEqual([plain([{ ...call, parent: unknownParent }])]);
});

test('numbers and truth values are texts, and long texts, lists and the attributes of events are left out', () => {
  const open = new TraceAssembler();
  const values = [{ intValue: '-5' }, { doubleValue: 1.5 }, { boolValue: true }, { stringValue: 'x'.repeat(65) }];
  const attributes = [...values, { arrayValue: { values: [{ intValue: '1' }] } }, { stringValue: '' }].map(
    (value, at) => ({ key: `key ${at}`, value }),
  );
  const ids = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), name: 'pay', kind: 2 };
  const events = [{ timeUnixNano: '1', name: 'said', attributes: [{ key: 'odd', value: { stringValue: 'y' } }] }];
  send(open, { resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, events, attributes }] }] }] }, 0);
  const [[span] = []] = open.takeCompleted(15_000);
  expect([...(span?.attributes ?? [])]).toEqual([
    ['key 0', '-5'],
    ['key 1', '1.5'],
    ['key 2', 'true'],
    ['key 5', ''],
  ]);
});

test('names and attributes of any size are kept, and the oldest traces go first when they take too much memory', () => {
  const open = new TraceAssembler();
  const name = 'é'.repeat(100_000);
  const attributes = new Map(Array.from({ length: 100 }, (_, at) => [`key ${at}`, `value ${at}`]));
  for (let number = 0; number < 46; number += 1)
    send(
      open,
      exportOf([[{ ...request, name: `${name}${number}`, attributes, startMs: roundStartMs + number }]], 0),
      0,
    );
  const names = [...open.takeCompleted(0)].map(([span]) =>
    span?.name === undefined ? '' : span.name.slice(name.length),
  );
  expect(names).toEqual(Array.from({ length: names.length }, (_, number) => `${number}`));
  expect(names.length).toBeGreaterThan(3);
  expect(names.length).toBeLessThan(10);
  const [next] = open.takeCompleted(15_000);
  expect(next?.[0]?.attributes).toEqual(attributes);
});
