/**
 * What it costs to look for what changed: the CPU time of the watcher at the rate of a small bank, its memory, and the CPU time of one
 * look at all that it knows.
 *
 *   node --expose-gc bench/watcher.ts
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { findingChanges } from '../src/service/changes/call-changes.ts';
import { Watched } from '../src/service/changes/watcher.ts';
import { limits } from '../src/common/limits.ts';
import { exportFromJson } from '../src/otlp/json-decode.ts';
import { walkExport } from '../src/otlp/walk.ts';
import { finish } from '../src/platform/executor.ts';
import { realCodec } from '../src/platform/real/codec.ts';
import { asIndex, asTerm, type Entry, zeroHash } from '../src/raft/types.ts';
import { minuteMs } from '../src/query/scan/time-steps.ts';
import { BlockBuilder } from '../src/store/blocks/block-builder.ts';
import { payloadHashOf, sealEntry } from '../src/store/log/entry.ts';
import { BankRound, roundMinutes, roundStartMs } from '../test/service/changes/bank-round.ts';
import { exportOf } from '../test/service/changes/span-export.ts';

const blockMs = 5_000;

/** The bank exports every five seconds. */
function* entries(): Generator<{ readonly entry: Entry; readonly spans: number }, void, void> {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  const traces = new BankRound(1, { hasFaults: true }).traces();
  let next = traces.next().value ?? null;
  for (let number = 1; next !== null; number += 1) {
    const timeMs = roundStartMs + number * blockMs;
    const batch = [];
    for (; next !== null && (next[0]?.startMs ?? 0) < timeMs; next = traces.next().value ?? null) batch.push(next);
    const { request } = exportFromJson(Buffer.from(JSON.stringify(exportOf(batch, 0))), limits);
    const walked = walkExport(request, limits);
    builder.add(request, walked);
    const { payload, spanCount: spans } = builder.seal(number, timeMs, 2);
    builder.reuse();
    const draft = { index: asIndex(number), term: asTerm(1), kind: 'block', timeMs, previousHash: zeroHash } as const;
    yield { entry: sealEntry({ ...draft, payloadHash: payloadHashOf(payload), payload }), spans };
  }
}

const heapBytes = async (): Promise<number> => {
  // Buffers go a turn later than the objects that hold them.
  for (let turn = 0; turn < 3; turn += 1) {
    globalThis.gc?.();
    await nextTurn();
  }
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
};
const cpuMs = (since?: NodeJS.CpuUsage): number => {
  const { user, system } = process.cpuUsage(since);
  return (user + system) / 1_000;
};

/** Reads all that the bank sends, and looks at it once. */
function watch(): Watched {
  const watched = new Watched(roundStartMs, asIndex(0));
  let [tookMs, spans] = [0, 0];
  for (const { entry, spans: count } of entries()) {
    const since = process.cpuUsage();
    finish(watched.adding(entry, realCodec));
    tookMs += cpuMs(since);
    spans += count;
  }
  const perSecond = spans / (roundMinutes * 60);
  const share = tookMs / (roundMinutes * minuteMs);
  console.log(
    `${spans} spans, ${perSecond.toFixed(0)} a second: ${((1_000 * tookMs) / spans).toFixed(1)} us a span, ${(100 * share).toFixed(2)} % of a core`,
  );
  const since = process.cpuUsage();
  const begin = roundStartMs / minuteMs;
  const { table } = watched.counter;
  const found = finish(findingChanges({ table, services: null, begin, end: begin + roundMinutes }));
  console.log(`a look at ${roundMinutes} minutes: ${cpuMs(since).toFixed(0)} ms of CPU time, ${found.length} changes`);
  return watched;
}

const kept = [watch()];
const bytes = await heapBytes();
kept.pop();
console.log(`${((bytes - (await heapBytes())) / 2 ** 20).toFixed(1)} MiB of memory`);
