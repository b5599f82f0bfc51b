/** Tests the event that subscribers receive for each committed block. */
import { expect, test } from 'vitest';
import { runToCompletion, walkExportSync } from '../../src/otlp/walk.ts';
import { realCodec as codec } from '../../src/platform/real/codec.ts';
import { limits } from '../../src/common/limits.ts';
import { asIndex, type Entry } from '../../src/raft/types.ts';
import { BlockBuilder } from '../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import {
  allEventsFilter,
  type BlockEvent,
  createFilteredEvent,
  readBlockEvent,
  readTraceCounts,
} from '../../src/service/block-event.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';

interface EventData {
  readonly spans: number;
  readonly errors: number;
  readonly services: readonly string[];
  readonly traceIds: readonly string[];
}
function parseEventData(event: BlockEvent | null): EventData {
  const { data } = JSON.parse(event?.json ?? '') as { readonly data: EventData };
  return { ...data, services: data.services.toSorted(), traceIds: data.traceIds.toSorted() };
}

test("builds the same event from a large block's summary as from its spans", () => {
  const workload = new OtlpWorkload({ seed: 4, batches: 3, spansPerBatch: 512, startMs: 1_797_000_000_000 });
  // Some traces do not fit in one frame, so they are split into several slices.
  const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 4_096 });
  for (let batch = 0; batch < 3; batch += 1) {
    const body = workload.body(batch);
    builder.add(body, walkExportSync(body, limits));
  }
  const { payload } = builder.seal(1, 1_797_000_000_000);
  const block = new BlockReader(payload, codec);
  expect(block.hasSummary).toBe(true);
  const entry = { index: asIndex(7), timeMs: 1_797_000_000_000, payload } as Entry;
  const name = { id: '00000000-7', source: '/clusters/1' };
  const job = readBlockEvent(entry, block, name);
  let yields = 0;
  let step = job.next();
  for (; step.done !== true; step = job.next()) yields += 1;
  expect(yields, 'one yield per frame with spans, regardless of the number of traces').toBe(
    [...block.frames()].filter(({ end }) => end > 0).length,
  );
  const event = parseEventData(step.value);
  expect(event.errors).toBeGreaterThan(0);
  expect(event).toMatchObject({ spans: 1_536 });
  expect(event).toEqual(
    parseEventData(createFilteredEvent(runToCompletion(readTraceCounts(entry, block)), allEventsFilter, name)),
  );
});
