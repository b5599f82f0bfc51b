import { vi } from 'vitest';

/** As in a browser, the items are the object's only own properties. */
class MemoryStorage {
  getItem(key: string): string | null {
    return (Reflect.get(this, key) as string | undefined) ?? null;
  }

  setItem(key: string, value: string): void {
    Reflect.set(this, key, value);
  }

  removeItem(key: string): void {
    Reflect.deleteProperty(this, key);
  }
}

/** Installs an empty storage area, until `vi.unstubAllGlobals` is called. */
export const stubStorage = (area: 'localStorage' | 'sessionStorage'): void =>
  void vi.stubGlobal(area, new MemoryStorage());
