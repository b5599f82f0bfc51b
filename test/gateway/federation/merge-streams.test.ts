import { Readable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { mergeStreams } from '../../../src/gateway/federation/merge-streams.ts';

class Item {
  readonly payload = 'event';
}

async function* generate(create: () => Item | Promise<Item>): AsyncGenerator<Item, void, void> {
  for (let n = 0; n < 1_000; n += 1) yield await create();
}

/** Runs a full collection. This is much faster than `v8.queryObjects`, which takes a snapshot of the whole heap. */
async function collectGarbage(): Promise<void> {
  // A WeakRef keeps its target alive until the current job ends.
  await nextTurn();
  setFlagsFromString('--expose-gc');
  runInNewContext('gc()');
  setFlagsFromString('--no-expose-gc');
}

test('a silent source does not retain the values of the others', async () => {
  const outage = Promise.withResolvers<Item>();
  const merged = mergeStreams([generate(() => outage.promise), generate(() => new Item())]);
  const references: WeakRef<Item>[] = [];
  for (let n = 0; n < 500; n += 1) references.push(new WeakRef((await merged.next()).value as Item));
  await collectGarbage();
  expect(references.filter((reference) => reference.deref() !== undefined).length).toBeLessThan(10);
  outage.resolve(new Item());
  expect(await Readable.from(merged).toArray()).toHaveLength(1_500);
});

test('a failed source fails the merged stream', async () => {
  const merged = mergeStreams([generate(() => new Item()), generate(() => Promise.reject(new Error('cell failed')))]);
  await expect(Readable.from(merged).toArray()).rejects.toThrow('cell failed');
});
