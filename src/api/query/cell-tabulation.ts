/** The state of an aggregation, as a cell sends it to a gateway. Final percentiles and distinct counts cannot be merged. */
import { Packr } from 'msgpackr';
import type { EncodedMeasureTable } from '../../query/measure/measure-table.ts';
import type { RetainedTabulation } from '../../service/statistics.ts';

/** Its keys are part of the wire format. */
interface CellTabulation extends Omit<RetainedTabulation, 'table'> {
  readonly table: EncodedMeasureTable;
}

const packr = new Packr({ useRecords: false });

export const encodeCellTabulation = (tabulation: CellTabulation): Buffer => packr.pack(tabulation);

export const decodeCellTabulation = (bytes: Buffer): CellTabulation => packr.unpack(bytes) as CellTabulation;
