/**
 * The memory of an instance. *State* lasts until `reset`, and starts out zeroed. *Scratch* is taken from the state in
 * growing chunks, is reused for each part, and has arbitrary contents. Every allocation is followed by at least 16
 * bytes that a SIMD loop may read or, in scratch, overwrite.
 *
 * Nothing is stored outside the heap, so `reset` erases all data that the instance has seen.
 */

const heapStart: usize = (__heap_base + 63) & ~63;
const minScratchChunkBytes: usize = 1 << 16;
const minGrowthPages = 64;
const maxAllocationBytes: usize = 1 << 30;

let heapTop = heapStart;
/** A block that has been given back, from which smaller allocations are served. */
let spareStart: usize = 0;
let spareEnd: usize = 0;
let chunkStart: usize = 0;
let chunkEnd: usize = 0;
let scratchTop: usize = 0;

/** Traps unless the condition holds. */
@inline
export function check(condition: bool): void {
  if (!condition) unreachable();
}

export function getHeapBytes(): usize {
  return heapTop - heapStart;
}

export function resetMemory(): void {
  memory.fill(heapStart, 0, heapTop - heapStart);
  heapTop = heapStart;
  spareStart = spareEnd = chunkStart = chunkEnd = scratchTop = 0;
}

export function allocateState(bytes: usize): usize {
  check(bytes <= maxAllocationBytes);
  const size = (bytes + 15) & ~15;
  if (spareEnd - spareStart > size) {
    spareStart += size;
    return spareStart - size;
  }
  const start = heapTop;
  const missingPages = <i32>((start + size + 16) >> 16) + 1 - memory.size();
  // V8 may start a full garbage collection at each growth, whereas untouched pages cost nothing.
  if (missingPages > 0 && memory.grow(max(missingPages, max(minGrowthPages, 3 * memory.size()))) < 0)
    check(memory.grow(missingPages) >= 0);
  heapTop += size;
  return start;
}

export function recycleState(start: usize, bytes: usize): void {
  if (bytes <= spareEnd - spareStart) return;
  memory.fill(start, 0, bytes);
  spareStart = start;
  spareEnd = start + bytes;
}

export function allocateScratch(bytes: usize): usize {
  check(bytes <= maxAllocationBytes);
  const size = (bytes + 31) & ~15;
  if (chunkEnd - scratchTop < size) {
    const chunkBytes = max(size, max(minScratchChunkBytes, min(maxAllocationBytes, 2 * (chunkEnd - chunkStart))));
    scratchTop = chunkStart = allocateState(chunkBytes);
    chunkEnd = chunkStart + chunkBytes;
  }
  scratchTop += size;
  return scratchTop - size;
}

export function markScratch(): usize {
  return scratchTop;
}

/** Frees the scratch that was allocated after `markScratch` returned `mark`. */
export function releaseScratch(mark: usize): void {
  scratchTop = mark > chunkStart && mark <= chunkEnd ? mark : chunkStart;
}

@inline
export function createInState<T>(): T {
  return changetype<T>(allocateState(offsetof<T>()));
}

@inline
export function createInScratch<T>(): T {
  return changetype<T>(allocateScratch(offsetof<T>()));
}

const pageShift = 8;
const pageLength = 1 << pageShift;

/** An array of zeroed records in state memory. It grows by pages, so records never move. */
@unmanaged
export class PagedArray {
  recordBytes: i32;
  pageCount: i32;
  /** The address of each page. Its capacity is a power of two. */
  pages: usize;

  @inline
  at(index: i32): usize {
    return load<usize>(this.pages + ((<usize>index >> pageShift) << 2)) + (index & (pageLength - 1)) * this.recordBytes;
  }

  @inline
  reserve(length: i32): void {
    while (length > this.pageCount << pageShift) this.addPage();
  }

  addPage(): void {
    const count = this.pageCount;
    if ((count & (count - 1)) == 0) {
      const pages = allocateState(8 * max(1, count));
      memory.copy(pages, this.pages, 4 * count);
      this.pages = pages;
    }
    store<usize>(this.pages + 4 * count, allocateState(pageLength * this.recordBytes));
    this.pageCount = count + 1;
  }
}

export function createPagedArray(recordBytes: i32): PagedArray {
  const array = createInState<PagedArray>();
  array.recordBytes = recordBytes;
  return array;
}
