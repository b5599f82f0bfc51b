/** CRC-32C (Castagnoli), the checksum of LevelDB's files, using slicing-by-8. Node.js provides only zlib's CRC-32. */

const polynomial = 0x82f63b78;
const sliceBytes = 8;

const lookup = (table: Int32Array, byte: number): number => table[byte & 255] as number;

/** Returns the table of each byte's contribution to the checksum when `followingBytes` more bytes follow it. */
const createTable = (followingBytes: number): Int32Array =>
  Int32Array.from({ length: 256 }, (_, byte) => {
    let crc = byte;
    for (let bit = 0; bit < 8 * (1 + followingBytes); bit += 1) crc = crc & 1 ? (crc >>> 1) ^ polynomial : crc >>> 1;
    return crc;
  });
const [t0, t1, t2, t3] = [createTable(0), createTable(1), createTable(2), createTable(3)];
const [t4, t5, t6, t7] = [createTable(4), createTable(5), createTable(6), createTable(7)];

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
