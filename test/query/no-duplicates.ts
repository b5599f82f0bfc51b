import type { ViewDuplicates } from '../../src/query/read-view.ts';

/** Describes a window in which no span is a copy of another. */
export const readNoDuplicates = async (): Promise<ViewDuplicates> => ({
  markedThrough: Infinity,
  counts: [],
  expiredThrough: 0,
  version: '',
  readMarks: async () => [],
});
