/** Copies a typed array into a larger one, by default twice as long. */
export function growArray<Column extends Uint8Array | Int32Array | Uint32Array | Float64Array>(
  column: Column,
  length = column.length * 2,
): Column {
  const newColumn = new (column.constructor as new (length: number) => Column)(length);
  newColumn.set(column);
  return newColumn;
}
