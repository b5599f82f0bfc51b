/** openpyxl reads an xlsx export, and finds the values that were stored. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { createSpan } from '../api/report/report-client.ts';
import { runCli } from '../cli/run-quorate.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deriveSpanId, deriveTraceId, sendSpans } from '../support/json-spans.ts';
import { installPythonPackages } from './install.ts';

/** Prints the type and the value of each cell below the header. openpyxl leaves the escapes of xlsx to its caller. */
const reader = `
import json, sys, openpyxl
from openpyxl.utils.escape import unescape
def convert(cell):
    if cell.data_type == 'd': return cell.value.isoformat(timespec='milliseconds')
    return unescape(cell.value) if cell.data_type == 's' else cell.value
rows = openpyxl.load_workbook(sys.argv[1]).active.iter_rows(min_row=2)
print(json.dumps([[[cell.data_type, convert(cell)] for cell in row] for row in rows]))
`;

const texts = [
  '007',
  '1234567890123e45',
  '+4930123456',
  '=1+1',
  '@SUM(A1)',
  ' a\tb\r\n',
  '_x0041_',
  '\u0001\uFFFF',
  '2025-06-01',
  'Café <&> 😀',
];
const values: readonly (readonly [stored: object, cell: readonly [type: string, value: unknown]])[] = [
  ...texts.map((text) => [{ stringValue: text }, ['s', text]] as const),
  [{ intValue: '1234567890123456789' }, ['s', '1234567890123456789']],
  [{ stringValue: '9007199254740993.25' }, ['s', '9007199254740993.25']],
  [{ intValue: '-123456789012345' }, ['n', -123_456_789_012_345]],
  [{ doubleValue: 0.1 + 0.2 }, ['n', 0.1 + 0.2]],
  [{ stringValue: '+12.50' }, ['n', 12.5]],
  [{ stringValue: '-0.07' }, ['n', -0.07]],
  [{ boolValue: true }, ['b', true]],
];

test('every ID, amount and time is unchanged, and no cell is a formula', async ({ skip }) => {
  const python = join(await installPythonPackages('openpyxl-3.1.5', ['openpyxl==3.1.5'], skip), 'bin/python');
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const getStartMs = (n: number): number => Date.parse('2025-06-01T18:29:59.001Z') + 499 * n;
  await sendSpans(
    node.url,
    values.map(([value], n) => createSpan(`s${n}`, 'pay', getStartMs(n), { value })),
  );
  const output = join(createTestDirectory('spreadsheet'), 'spans.xlsx');
  const args = [
    '--columns',
    'start,span_id,trace_id,value',
    '--amounts',
    'value',
    '--time-zone',
    'Asia/Kolkata',
    '--output',
    output,
  ];
  expect(await runCli(['trace', 'export', '--url', node.url, ...args])).toMatchObject({ code: 0 });
  const { stdout } = await promisify(execFile)(python, ['-c', reader, output]);
  expect(JSON.parse(stdout)).toEqual(
    values.map(([, cell], n) => [
      ['d', new Date(getStartMs(n) + 5.5 * 3_600_000).toISOString().slice(0, -1)],
      ['s', deriveSpanId(`s${n}`)],
      ['s', deriveTraceId(`s${n}`)],
      cell,
    ]),
  );
});
