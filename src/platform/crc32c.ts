/** CRC-32C (Castagnoli), the checksum of LevelDB's files, using slicing-by-8. Node.js provides only zlib's CRC-32. */

const polynomial = 0x82f63b78;
const sliceBytes = 8;

/** `tables[k][byte]` is the contribution of `byte` to the checksum when k more bytes follow it. */
const tables = Array.from({ length: sliceBytes }, () => new Int32Array(256));
for (let byte = 0; byte < 256; byte += 1) {
  let crc = byte;
  for (let bit = 0; bit < 8; bit += 1) crc = crc & 1 ? (crc >>> 1) ^ polynomial : crc >>> 1;
  (tables[0] as Int32Array)[byte] = crc;
}
for (let k = 1; k < sliceBytes; k += 1) {
  for (let byte = 0; byte < 256; byte += 1) {
    const previous = (tables[k - 1] as Int32Array)[byte] as number;
    (tables[k] as Int32Array)[byte] = (previous >>> 8) ^ ((tables[0] as Int32Array)[previous & 255] as number);
  }
}
const [t0, t1, t2, t3, t4, t5, t6, t7] = tables as [
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
];
const lookup = (table: Int32Array, byte: number): number => table[byte & 255] as number;

export function crc32c(bytes: Uint8Array): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let crc = -1;
  let offset = 0;
  for (; offset + sliceBytes <= bytes.length; offset += sliceBytes) {
    const low = view.getInt32(offset, true) ^ crc;
    const high = view.getInt32(offset + 4, true);
    crc =
      lookup(t7, low) ^
      lookup(t6, low >>> 8) ^
      lookup(t5, low >>> 16) ^
      lookup(t4, low >>> 24) ^
      lookup(t3, high) ^
      lookup(t2, high >>> 8) ^
      lookup(t1, high >>> 16) ^
      lookup(t0, high >>> 24);
  }
  for (; offset < bytes.length; offset += 1) crc = (crc >>> 8) ^ lookup(t0, crc ^ (bytes[offset] as number));
  return (crc ^ -1) >>> 0;
}

/** Returns the checksum as LevelDB stores it. LevelDB masks it, because a CRC of data with embedded CRCs is weak. */
export function maskedCrc32c(bytes: Uint8Array): number {
  const crc = crc32c(bytes);
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0;
}
