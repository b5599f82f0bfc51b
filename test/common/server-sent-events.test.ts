import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { readServerSentEvents } from '../../src/common/server-sent-events.ts';

test('Unicode line and paragraph separators do not end a field', async () => {
  const data = JSON.stringify('a\u2028id: 9\u2029b');
  const events = readServerSentEvents(new Blob([`data: ${data}\nid: 7\n\n`]).stream());
  expect(await Readable.from(events).toArray()).toEqual([{ id: '7', data }]);
});
