/** The idle timeout on a pipe that, like a real socket, reports no progress until a whole write has completed. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import type { Pipe } from '../../../src/platform/pipe.ts';
import { Connection } from '../../../src/replication/transport/connection.ts';
import { packFields } from '../../../src/replication/transport/frame-header.ts';
import { encodeFrame } from '../../../src/replication/transport/frame.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const ignore = (): void => undefined;

test.each([
  ['stays open while a message is arriving slowly', 30, []],
  ['closes if a message stops arriving', 5, ['dialer', 'listener']],
])('a bulk connection %s', (_, activeIntervals, expectedClosed) => {
  const clock = new ManualClock();
  const closed: string[] = [];
  // The dialer's pings never arrive, because they are queued behind the message.
  const dialer: Pipe = { onData: ignore, onClose: ignore, close: ignore, write: ignore, queuedBytes: 0 };
  const listener: Pipe = { ...dialer, write: (chunks) => dialer.onData(Buffer.concat(chunks)) };
  for (const [name, pipe] of Object.entries({ dialer, listener })) {
    const events = { onSignal: ignore, onMessage: ignore, onClosed: () => void closed.push(name) };
    const connection = new Connection(pipe, clock, events);
    connection.admit({ idleTimeoutMs: limits.bulkSilenceMs, shouldSendPings: pipe === dialer });
  }
  const frame = Buffer.concat(encodeFrame(packFields({ kind: 'forward' }), [new Uint8Array(3_000)]));
  for (let interval = 0; interval < 30; interval++) {
    if (interval < activeIntervals) listener.onData(frame.subarray(100 * interval, 100 * (interval + 1)));
    clock.advance(limits.pingMs);
  }
  expect(closed.toSorted()).toEqual(expectedClosed);
});
