/** A malformed `from` or `to` must never widen a deletion. */
import { describe, expect, test } from 'vitest';
import { parseDeletionCondition, parseDeletionRequest } from '../../../src/api/parameters/deletion-request.ts';
import { maxTimestampNs } from '../../../src/query/time/time-range.ts';

const nowMs = Date.UTC(2026, 11, 21);
const where = 'user.id=4711';

describe.each([
  ['a preview', (bounds: object) => parseDeletionCondition({ where, ...bounds }, nowMs)],
  ['a deletion', (bounds: object) => parseDeletionRequest({ where, confirm: 1, ...bounds }, nowMs).selection],
])('%s', (_, parse) => {
  test.each(['from', 'to'].flatMap((name) => [0, false, true, 5, [], {}].map((value) => ({ [name]: value }))))(
    'rejects %j',
    (bounds) => expect(() => parse(bounds)).toThrow(expect.objectContaining({ code: 'bad-request' })),
  );

  test.each([undefined, null, ''])('treats %j as no bound', (value) => {
    expect(parse({ from: value, to: value }).time).toEqual({ fromNs: 0n, toNs: maxTimestampNs });
  });
});
