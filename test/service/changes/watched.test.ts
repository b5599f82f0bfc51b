/** What the watcher counts of the blocks in the log. */
import { expect, test } from 'vitest';
import { WatchState } from '../../../src/service/changes/watcher.ts';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { emptyLog } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';

const nowMs = 1_766_000_000_000;

interface Sent {
  readonly service: object;
  readonly id: string;
  readonly parent?: string;
  readonly kind: number;
}

/** A block with these spans of one trace, as the log has it. */
function blockOf(spans: readonly Sent[]): Uint8Array {
  const resourceSpans = spans.map(({ service, id, parent, kind }) => ({
    resource: { attributes: [{ key: 'service.name', value: service }] },
    scopeSpans: [
      {
        spans: [
          {
            ...{ traceId: 'ab'.repeat(16), spanId: id.repeat(8), name: 'GET', kind },
            ...(parent === undefined ? {} : { parentSpanId: parent.repeat(8) }),
            ...{ startTimeUnixNano: `${nowMs}000000`, endTimeUnixNano: `${nowMs + 5}000000` },
          },
        ],
      },
    ],
  }));
  const { request } = decodeJsonExport(Buffer.from(JSON.stringify({ resourceSpans })), limits);
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  builder.add(request, walkExportSync(request, limits));
  return builder.seal(1, nowMs).payload;
}

/** `times`: how often the block comes. */
function watched(spans: readonly Sent[], times = 1): WatchState {
  const found = new WatchState(nowMs, emptyLog.index);
  const payload = blockOf(spans);
  let last = emptyLog;
  // Only the time of the log says that no more spans of a trace are to come.
  for (const afterMs of [...Array<number>(times).fill(0), 60_000]) {
    const entry = makeEntryAfter(last, { payload, timeMs: nowMs + afterMs });
    runSync(found.addEntry(entry, realCodec));
    last = entry;
  }
  return found;
}

const shop = { stringValue: 'shop' };
const desk = { stringValue: 'desk' };

test('both sides of a call count if they have the same id, as Zipkin sends them, and an export that comes again does not', () => {
  const { table, callees } = watched(
    [
      { service: shop, id: 'cc', parent: 'aa', kind: 2 },
      { service: shop, id: 'dd', parent: 'cc', kind: 3 },
      { service: desk, id: 'cc', parent: 'aa', kind: 3 },
      { service: desk, id: 'aa', kind: 2 },
    ],
    2,
  ).counter;
  const calls = [...table.operations.values()].filter(({ name }) => name !== null);
  expect(calls.map(({ service, kind, calls: count }) => `${service} ${kind} ${count}`).toSorted()).toEqual([
    ...['desk 2 1', 'desk 3 1', 'shop 2 1', 'shop 3 1'],
  ]);
  expect([...callees]).toEqual([['desk', new Set(['shop'])]]);
});

test('the service is the one that clients may or may not read, however long its name is', () => {
  const long = `checkout.${'production.'.repeat(6)}example`;
  const names = [{ stringValue: long }, { intValue: '5' }, shop];
  const { table } = watched(names.map((service, at) => ({ service, id: `a${at}`, kind: 2 }))).counter;
  expect(new Set([...table.operations.values()].map(({ service }) => service))).toEqual(new Set([long, '', 'shop']));
});
