import { expect, test } from 'vitest';
import { encodeV1Traces } from '../../../src/api/jaeger/v1-response.ts';
import { openTraces } from '../../../src/api/query/full-trace-reader.ts';
import type { TraceReads } from '../../../src/service/trace-store.ts';

test('a client that goes away frees the place of a large trace', async () => {
  let held = 0;
  const read = (async () => {
    held += 1;
    let isHeld = true;
    const release = (): void => {
      if (isHeld) held -= 1;
      isHeld = false;
    };
    return { trace: new Uint8Array(0), next: null, expired: false, release };
  }) as unknown as TraceReads['read'];
  const form = { isRaw: true, isPretty: false, warning: null };
  const text = encodeV1Traces(openTraces({ read }, ['01', '02'], null), form, {
    toChunks: async function* () {
      yield 'spans';
    },
  });
  await text.next();
  expect(held).toBe(1);
  await text.return();
  expect(held).toBe(0);
});
