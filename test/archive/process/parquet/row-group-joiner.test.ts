/** A Parquet file that is joined from files with one row group each. */
import { tableFromArrays, tableToIPC } from 'apache-arrow';
import { readFileSync } from 'node:fs';
import { initSync, Table, writeParquet, WriterPropertiesBuilder } from 'parquet-wasm/esm';
import { expect, test } from 'vitest';
import { RowGroupJoiner } from '../../../../src/archive/process/parquet/row-group-joiner.ts';
import { parquetWasm } from '../../../../src/common/program-files.ts';

const groupRows = 1_000;

/** As `parquet-wasm` writes the rows [from, to). */
function fileOf(from: number, to: number): Buffer {
  const rows = Array.from({ length: to - from }, (_, at) => from + at);
  const columns = { number: Int32Array.from(rows), text: rows.map((row) => `row ${row % 7}`.repeat(row % 30)) };
  const table = Table.fromIPCStream(tableToIPC(tableFromArrays(columns), 'stream'));
  return Buffer.from(writeParquet(table, new WriterPropertiesBuilder().setMaxRowGroupSize(groupRows).build()));
}

test('the joined file has the bytes of a file that the library writes with all row groups', () => {
  initSync({ module: readFileSync(parquetWasm) });
  // More than 14, from where on Thrift writes the length of a list in another way.
  const rows = 16.5 * groupRows;
  const joiner = new RowGroupJoiner();
  const pieces: Uint8Array[] = [];
  for (let from = 0; from < rows; from += groupRows)
    pieces.push(joiner.add(fileOf(from, Math.min(rows, from + groupRows))));
  expect(Buffer.concat([...pieces, joiner.finish()]).equals(fileOf(0, rows))).toBe(true);
});

test('no row groups give no bytes', () => {
  expect(new RowGroupJoiner().finish()).toHaveLength(0);
});
