/** Stands in for the packs and the packer of a node that has packed nothing. */
import { PackCatalog } from '../../src/store/packs/pack-catalog.ts';
import { SegmentCache } from '../../src/store/segments/segment-cache.ts';

export const noPacks = {
  packs: {
    catalog: new PackCatalog(),
    openPack: async (): Promise<null> => null,
    readPackRecord: async (): Promise<null> => null,
    unpack: async (): Promise<void> => undefined,
    collectGarbage: async (): Promise<void> => undefined,
    eraseDroppedPacks: async (): Promise<void> => undefined,
  },
  packer: { repackGaps: async (): Promise<void> => undefined },
  runIndexVerifier: { verify: async () => true },
  // With no capacity, nothing is shared between the tests that use this object.
  segments: new SegmentCache(0),
};
