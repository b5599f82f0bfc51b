/** The state of an aggregation, as a cell sends it to a gateway. Final percentiles and distinct counts cannot be merged. */
import { Packr } from 'msgpackr';
import type { EncodedMeasureTable } from '../../query/measure/table-encoding.ts';
import type { RetainedTabulation } from '../../service/statistics.ts';

/** Its keys are part of the wire format. */
export interface CellTabulation extends Omit<RetainedTabulation, 'table'> {
  readonly table: EncodedMeasureTable;
  /** The steps that the cell has used. Release 1.2.0 sends them only if they depend on the time zone. */
  readonly stepStartsMs?: readonly number[] | undefined;
  /** Without this, a gateway of release 1.2.0 estimates the gap `expired; archived=true` itself. */
  readonly reportsArchivedGap: true;
}

const packr = new Packr({ useRecords: false });

export const encodeCellTabulation = (tabulation: CellTabulation): Buffer => packr.pack(tabulation);

export const decodeCellTabulation = (bytes: Buffer): CellTabulation => packr.unpack(bytes) as CellTabulation;
