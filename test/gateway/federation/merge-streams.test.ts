import { Readable } from 'node:stream';
import { queryObjects } from 'node:v8';
import { expect, onTestFinished, test, vi } from 'vitest';
import { mergeStreams } from '../../../src/gateway/federation/merge-streams.ts';

class Item {
  readonly payload = 'event';
}

async function* generate(create: () => Item | Promise<Item>): AsyncGenerator<Item, void, void> {
  for (let n = 0; n < 1_000; n += 1) yield await create();
}

test('a silent source does not retain the values of the others', async () => {
  const outage = Promise.withResolvers<Item>();
  const merged = mergeStreams([generate(() => outage.promise), generate(() => new Item())]);
  for (let n = 0; n < 500; n += 1) await merged.next();
  // Keep the warning that `queryObjects` is experimental out of the test output.
  const emitWarning = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => emitWarning.mockRestore());
  expect(queryObjects(Item, { format: 'count' })).toBeLessThan(10);
  outage.resolve(new Item());
  expect(await Readable.from(merged).toArray()).toHaveLength(1_500);
});

test('a failed source fails the merged stream', async () => {
  const merged = mergeStreams([generate(() => new Item()), generate(() => Promise.reject(new Error('cell failed')))]);
  await expect(Readable.from(merged).toArray()).rejects.toThrow('cell failed');
});
