/** Through a gateway, `quorate deletions` makes clear when its output does not cover every cell. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runCli } from '../../cli/run-quorate.ts';
import { createTraceId, matchCellFailure, ProxiedCells, requestJson } from '../proxied-cells.ts';

const path = '/api/v1/deletions';
let setup: ProxiedCells<'a' | 'b'>;
let bothCellsUrl: string;
let deletionNumber: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: null, b: null });
  // A gateway that starts later would copy the deletion to the empty cell.
  ({ url: bothCellsUrl } = await setup.startGateway({ a: 'write', b: 'write' }));
  const { body } = await setup.cells.a.requestJson('POST', path, { traceId: createTraceId(), ticket: 'DSR-1' });
  deletionNumber = String(body['deletion']);
});
afterAll(() => setup.stop());

test('if a cell is gone, the list fails and names the cell', async () => {
  const { url } = await setup.startGateway({ a: 'write', b: 'gone' });
  expect(await requestJson(url, 'GET', path)).toMatchObject(
    matchCellFailure(409, ['b'], { deletions: [{ cell: 'a' }] }),
  );
  expect(await runCli(['deletions', '--url', url])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('DSR-1'),
    stderr: expect.stringContaining('cell b'),
  });
});

test('the details of a deletion name the only cell that they cover', async () => {
  const url = bothCellsUrl;
  expect(await runCli(['deletions', '--url', url])).toMatchObject({ code: 0, stderr: '' });
  const { stdout } = await runCli(['deletions', deletionNumber, '--url', url]);
  expect(stdout).toMatch(/readable in cell a.*other cells/s);
});
