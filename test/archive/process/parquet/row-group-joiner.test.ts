/** Tests the concatenation of single-row-group Parquet files into one file. */
import { tableFromArrays, tableToIPC } from 'apache-arrow';
import { readFileSync } from 'node:fs';
import { initSync, Table, writeParquet, WriterPropertiesBuilder } from 'parquet-wasm/esm';
import { expect, test } from 'vitest';
import { RowGroupJoiner } from '../../../../src/archive/process/parquet/row-group-joiner.ts';
import { parquetWasmUrl } from '../../../../src/common/program-files.ts';

const groupRows = 1_000;

/** Writes the rows [from, to) with `parquet-wasm`. */
function writeRows(from: number, to: number): Buffer {
  const rows = Array.from({ length: to - from }, (_, offset) => from + offset);
  const columns = { number: Int32Array.from(rows), text: rows.map((row) => `row ${row % 7}`.repeat(row % 30)) };
  const table = Table.fromIPCStream(tableToIPC(tableFromArrays(columns), 'stream'));
  return Buffer.from(writeParquet(table, new WriterPropertiesBuilder().setMaxRowGroupSize(groupRows).build()));
}

test('the joined file is identical to one that the library writes with all row groups', async () => {
  initSync({ module: readFileSync(parquetWasmUrl) });
  // Thrift encodes the length of a list differently above 14 elements.
  const rows = 16.5 * groupRows;
  const joiner = new RowGroupJoiner();
  const chunks: Uint8Array[] = [];
  for (let from = 0; from < rows; from += groupRows)
    chunks.push(await joiner.add(writeRows(from, Math.min(rows, from + groupRows))));
  expect(Buffer.concat([...chunks, joiner.finish()]).equals(writeRows(0, rows))).toBe(true);
});

test('produces no bytes without row groups', () => {
  expect(new RowGroupJoiner().finish()).toHaveLength(0);
});
