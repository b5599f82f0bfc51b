/** The cost of publishing follows the change, and the location always ends up with exactly the live files. */
import { expect, test } from 'vitest';
import { FileRecordPublisher } from '../../src/archive/file-record-publisher.ts';
import { publishState, readOwnState } from '../../src/archive/process/published-state.ts';
import { hourMs } from '../../src/common/units.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { createStateStore } from './memory-location.ts';
import { SyntheticJournal } from './synthetic-journal.ts';

const epoch = '687f40c2';

test('sends only the changed days, in bounded messages, and restores an object that was removed', async () => {
  const objects = new Map<string, Uint8Array>();
  const store = createStateStore(objects);
  const sentCounts: number[] = [];
  const publisher = new FileRecordPublisher({
    publish(request) {
      sentCounts.push(request.state.kind === 'files' ? request.state.files.length : 0);
      return publishState(store, request);
    },
  });
  const journal = new SyntheticJournal({ everyMs: hourMs, keepDays: 200 });
  async function addAndPublish(count: number): Promise<number[]> {
    for (let added = 0; added < count; added += 1) journal.addFile();
    await publisher.publish(epoch, journal.files);
    const files: ArchivedFile[] = [];
    let pageCount = 0;
    for (let page = { keys: [] as readonly string[], hasMore: true }; page.hasMore; pageCount += 1) {
      const { newStates, ...next } = await readOwnState(store, { epoch, knownKeys: page.keys });
      files.push(...newStates.flatMap((state) => (state.kind === 'files' ? state.files : [])));
      page = next;
    }
    expect(pageCount).toBeGreaterThan(1);
    expect(files.toSorted((a, b) => a.first - b.first).map(({ name }) => name)).toEqual(
      journal.files.map(({ name }) => name),
    );
    return sentCounts.splice(0);
  }
  expect(await addAndPublish(4_800)).toEqual([2_016, 2_016, 768]);
  expect(await addAndPublish(1)).toEqual([24]);
  objects.delete([...objects.keys()][50] ?? '');
  expect(await addAndPublish(1)).toHaveLength(4);
});
