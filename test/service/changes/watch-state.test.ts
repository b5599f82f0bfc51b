/** How the watcher counts the calls in the blocks of the log. */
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

interface TestSpan {
  readonly service: object;
  readonly id: string;
  readonly parent?: string;
  readonly kind: number;
}

/** Encodes spans of one trace as a block payload. */
function encodeBlock(spans: readonly TestSpan[]): Uint8Array {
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

/** Appends the block `times` times, and returns the state once those spans have been counted. */
function watchBlock(spans: readonly TestSpan[], times = 1): WatchState {
  const state = new WatchState(nowMs, emptyLog.index);
  const payload = encodeBlock(spans);
  let last = emptyLog;
  // A trace counts as complete only once the log's time has advanced.
  for (const afterMs of [...Array<number>(times).fill(0), 60_000]) {
    const entry = makeEntryAfter(last, { payload, timeMs: nowMs + afterMs });
    runSync(state.addEntry(entry, realCodec));
    last = entry;
  }
  return state;
}

const shop = { stringValue: 'shop' };
const desk = { stringValue: 'desk' };

test('counts both sides of a call that share a span ID, as in Zipkin, and ignores a resent export', () => {
  const state = watchBlock(
    [
      { service: shop, id: 'cc', parent: 'aa', kind: 2 },
      { service: shop, id: 'dd', parent: 'cc', kind: 3 },
      { service: desk, id: 'cc', parent: 'aa', kind: 3 },
      { service: desk, id: 'aa', kind: 2 },
    ],
    2,
  );
  const calls = [...state.table.operations.values()].filter(({ name }) => name !== null);
  expect(calls.map(({ service, kind, callCount: count }) => `${service} ${kind} ${count}`).toSorted()).toEqual([
    ...['desk 2 1', 'desk 3 1', 'shop 2 1', 'shop 3 1'],
  ]);
  expect([...state.getCallees('default')]).toEqual([['desk', new Set(['shop'])]]);
});

test('uses the same service name as access control does, whatever its length or type', () => {
  const long = `checkout.${'production.'.repeat(6)}example`;
  const names = [{ stringValue: long }, { intValue: '5' }, shop];
  const { table } = watchBlock(names.map((service, index) => ({ service, id: `a${index}`, kind: 2 })));
  expect(new Set([...table.operations.values()].map(({ service }) => service))).toEqual(new Set([long, '', 'shop']));
});
