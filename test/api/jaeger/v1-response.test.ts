/** Only a few large traces may be read at once, so a streamed Jaeger response must always release its permit. */
import { expect, test } from 'vitest';
import { encodeV1Traces } from '../../../src/api/jaeger/v1-response.ts';
import { openTraces } from '../../../src/api/query/full-trace-reader.ts';
import type { TraceReadApi } from '../../../src/service/trace-store.ts';
import { runSync } from '../../../src/platform/executor.ts';

test('releases the large-lookup permit when the client disconnects', async () => {
  let heldCount = 0;
  const read = (async () => {
    heldCount += 1;
    let isHeld = true;
    const release = (): void => {
      if (isHeld) heldCount -= 1;
      isHeld = false;
    };
    return { trace: new Uint8Array(0), next: null, gaps: [], release };
  }) as unknown as TraceReadApi['read'];
  const format = { isRaw: true, isPretty: false, warning: null };
  const chunks = encodeV1Traces(
    openTraces({ read, executor: { run: async (job) => runSync(job) } }, ['01', '02'], null),
    format,
    {
      toChunks: async function* () {
        yield 'spans';
      },
    },
  );
  await chunks.next();
  expect(heldCount).toBe(1);
  await chunks.return();
  expect(heldCount).toBe(0);
});
