/**
 * Constants shared between wasm/summarise.ts and its host. AssemblyScript also compiles this file, so it may contain
 * only plain numbers.
 */

/** Longer names are truncated. */
export const maxNameBytes = 128;
/**
 * The number of power-of-two duration buckets. Bucket k counts the durations in (2^(k-1), 2^k] ns, and bucket 0 those
 * up to 1 ns.
 */
export const durationBucketCount = 65;
/**
 * The Bloom filter also indexes an attribute by service if the block has at most this many (service, value) pairs for
 * the attribute.
 */
export const maxLowCardinalityPairs = 64;

/**
 * A series label is its deployment ID times this constant, plus the low six `labelBits`. The called address ID is in
 * the upper 32 bits. In format 1, the service takes the place of the deployment, and there are no addresses.
 */
export const labelsPerDeployment = 64;
export const statusBit = 3;
export const rootBit = 5;

/** The address ID used when a service has too many addresses in the block. ID 0 means no address. */
export const overflowAddress = 0xffff;
/** Sentinel deployment IDs for the catch-all series and for a service's overflow series. */
export const anyDeployment = -1;
export const overflowDeployment = -2;
/** The width of a fine duration bucket number (see rollups.ts). */
export const fineBucketBits = 10;

// The bits of `valueTypes`.
export const stringType = 1;
export const integerType = 2;
export const doubleType = 4;
export const boolType = 8;

/** Entry sizes in the WebAssembly tables of names, non-canonical ("rare") attributes and rollup rows. */
export const nameEntryBytes = 24;
export const rareEntryBytes = 12;
export const rowEntryBytes = 32;
/** Stands in for the deployment of a scope of log records, which belong to no series. */
export const recordDeployment = -3;
