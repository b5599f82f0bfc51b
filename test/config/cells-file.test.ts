/** Parsing and validation of the `--cells` file. */
import { expect, test } from 'vitest';
import { parseCellsFile } from '../../src/config/cells-file.ts';

const a = { name: 'a', state: 'write', urls: ['http://10.0.0.1:4318', 'http://10.0.0.2:4318/'] };
const parse = (...cells: unknown[]) => parseCellsFile(JSON.stringify({ cells }));

test('parses the name, state and URLs of each cell', () => {
  const b = { name: 'old.eu-1', state: 'gone', urls: ['https://quorate.example'], weight: 2.5 };
  expect(parse(a, b)).toEqual([{ ...a, urls: ['http://10.0.0.1:4318', 'http://10.0.0.2:4318'] }, b]);
});

test.each([
  [[], 'no cell accepts exports: set the state of at least one cell to "write"'],
  [[{ ...a, state: 'read' }], 'no cell accepts exports'],
  [[{ ...a, state: 'full' }], 'cells[0].state must be one of write, read, gone'],
  [[{ ...a, name: 'a b' }], 'cells[0].name must be 1 to 63 letters, digits, dots, dashes or underscores'],
  [[{ ...a, weight: 0 }], 'cells[0].weight must be a number'],
  [[{ ...a, weight: '2' }], 'cells[0].weight must be a number'],
  [[{ ...a, urls: [] }], 'cells[0].urls must be a list of node URLs'],
  [[{ ...a, urls: ['10.0.0.1'] }], 'cells[0].urls must be a list of node URLs'],
  [[{ ...a, url: 'http://b' }], 'cells[0] has an unknown key: did you mean "urls"?'],
  [[a, { ...a, urls: ['http://b'] }], 'cells[1] has the same name as an earlier cell'],
  [[a, { ...a, name: 'b' }], 'cells[1] shares a URL with an earlier cell'],
])('rejects %j: %s', (cells, message) => {
  expect(() => parse(...cells)).toThrow(message);
});
