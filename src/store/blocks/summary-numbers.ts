/**
 * The numbers that wasm/summarise.ts shares with the files around it. It is AssemblyScript, so only plain numbers can stand
 * here.
 */

/** Bytes of a name that are kept. */
export const nameBytesMax = 128;
/** Durations are counted in buckets: bucket k has those in (2^(k-1), 2^k] ns, bucket 0 those up to 1 ns. */
export const durationBuckets = 65;
/** The filter keeps an attribute by service if it has at most this many pairs of service and value in the block. */
export const fewValuesMax = 64;

/**
 * The label of a series: its place times this, and the first six of `labelBits`; 32 bits higher the number of its called address.
 * In format 1, a place is a service, and there are no addresses.
 */
export const labelsPerPlace = 64;
export const statusBit = 3;
export const rootBit = 5;

/** In the place of the number of an address: the service has too many of them in the block. 0: none. */
export const otherAddress = 0xffff;
/** In the place of the number of a place: spans with any labels, and others of their service. */
export const anyPlace = -1;
export const otherPlace = -2;
/** Fine buckets of durations (rollups.ts) are numbers of so many bits. */
export const fineBucketBits = 10;

// Bits of `valueTypes`.
export const textType = 1;
export const integerType = 2;
export const doubleType = 4;
export const boolType = 8;

/** Bytes of a name, of an attribute in a rare form, and of a row, in the tables of WebAssembly. */
export const nameEntryBytes = 24;
export const rareEntryBytes = 12;
export const rowEntryBytes = 32;
