/** The responses with which gateways and administrators bring a new cell up to date. */
import { z } from 'zod';
import { boolean, hexId, integer, object, string } from './object.ts';

export const cellSummary = object({
  isEmpty: [boolean, 'Whether the cluster has never stored a span or log record.'],
  tombstones: [hexId.nullable(), 'A digest of the deleted traces of all tenants, or null if there are none.'],
  holds: [hexId.nullable(), 'A digest of the legal holds of all tenants, or null if there are none.'],
});

export const cellSyncResult = object({
  cells: [
    z.array(
      object({
        cell: [string, 'The name of the cell.'],
        tombstones: [integer, 'The number of deleted traces that were copied to the cell.'],
        holds: [integer, 'The number of legal holds that were copied to the cell.'],
      }),
    ),
    'One entry for each cell.',
  ],
});
