/**
 * Tests how a gateway merges the archive checkpoints and proofs of its cells, using placeholder strings.
 * test/system/cell-lifecycle.test.ts verifies real proofs.
 */
import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { CellAdmin } from '../../../src/gateway/federation/cell-admin.ts';
import { createCheckpoint, proveTrace } from '../../../src/gateway/federation/federated-proofs.ts';
import type { JsonResponse } from '../proxied-cells.ts';

const ok = (body: JsonResponse['body']): JsonResponse => ({ status: 200, body });
const notFound: JsonResponse = { status: 404, body: { error: { code: 'not-found', message: 'none' } } };
const unavailable: JsonResponse = { status: 503, body: { error: { code: 'unavailable', message: 'no quorum' } } };

function connect(responses: Readonly<Record<string, JsonResponse | 'gone'>>): CellAdmin {
  const all = Object.entries(responses).flatMap(([name, response]) =>
    response === 'gone'
      ? []
      : {
          name,
          state: 'write' as const,
          request: async () => ({
            status: response.status,
            headers: {},
            body: Readable.from([JSON.stringify(response.body)]),
          }),
        },
  );
  return new CellAdmin({ all, goneCellNames: Object.keys(responses).filter((name) => responses[name] === 'gone') }, {});
}

const prove = (responses: Parameters<typeof connect>[0]): Promise<unknown> =>
  proveTrace(connect(responses), '1'.repeat(32), new AbortController().signal);
const createProofResponse = (proof: string): JsonResponse => ok({ proof, unproven: 0, provableFromMs: 9 });

test('a checkpoint has one line for each cell with proofs, and names the others', async () => {
  const admin = connect({ a: ok({ checkpoint: 'one' }), b: notFound, c: ok({ checkpoint: 'two' }) });
  expect(await createCheckpoint(admin)).toEqual({ checkpoint: 'one\ntwo', cellsWithoutProofs: ['b'] });
});

test('a proof has the proofs of all cells that store the trace', async () => {
  expect(await prove({ a: createProofResponse('one\n'), b: notFound, c: createProofResponse('two\n') })).toMatchObject({
    proof: 'one\ntwo\n',
    unproven: 0,
  });
});

test.each([
  [5, 5],
  [null, null],
])(
  'sums the unproven spans of all cells, and reports the latest provableFromMs (%s)',
  async (provableFromMs, expected) => {
    const b = ok({ proof: null, unproven: 2, provableFromMs });
    const c = ok({ proof: 'two\n', unproven: 1, provableFromMs: 3 });
    expect(await prove({ a: createProofResponse('one\n'), b, c })).toMatchObject({
      unproven: 3,
      provableFromMs: expected,
    });
  },
);

test('returns not-found only if every cell does', async () => {
  await expect(prove({ a: notFound, b: notFound })).rejects.toMatchObject({ code: 'not-found' });
  await expect(createCheckpoint(connect({ a: notFound, b: notFound }))).rejects.toMatchObject({ code: 'not-found' });
});

test.each([
  ['down', unavailable, 'unavailable'],
  ['gone', 'gone', 'conflict'],
] as const)('a cell that is %s fails checkpoints and proofs, and is named', async (_, b, code) => {
  const cells = [{ cell: 'b' }];
  for (const a of [createProofResponse('one\n'), notFound])
    await expect(prove({ a, b })).rejects.toMatchObject({ code, details: { cells } });
  await expect(createCheckpoint(connect({ a: ok({ checkpoint: 'one' }), b }))).rejects.toMatchObject({
    code,
    details: { cells, checkpoint: 'one' },
  });
});
