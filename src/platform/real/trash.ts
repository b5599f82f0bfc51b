/** Marks an entry of the data directory that the next start deletes, such as a store that is being removed. */
export const trashSuffix = '.gone';
