/**
 * Sums decimal fractions exactly. A double stands for the decimal that it is printed as, if that has at most 15 digits:
 * such a decimal survives the round trip, so 19.99 is the same amount as a string and as a double. Typical sums are a
 * safe integer count of their smallest unit, and need no bigint.
 */
import { addDecimals, type Decimal } from '../../common/decimal.ts';

const maxUnits = 1e15;
/** All powers of ten that a double holds exactly. */
const powersOfTen = Array.from({ length: 23 }, (_, exponent) => Number(`1e${exponent}`));

/** Returns NaN if a double cannot hold the result exactly. */
export const getPowerOfTen = (exponent: number): number => powersOfTen[exponent] ?? Number.NaN;

/** Returns the value as a multiple of 10^-scale, or NaN if that takes more than 15 digits. */
function toUnits(value: number, scale: number): number {
  const power = powersOfTen[scale] as number;
  const units = Math.round(value * power);
  return units / power === value && Math.abs(units) < maxUnits ? units : Number.NaN;
}

/** Returns the number of decimal places of a double, or -1 if it has more than 15 digits. */
export function findScale(value: number): number {
  let maxScale = 0;
  while (maxScale < powersOfTen.length - 1 && Math.abs(value) * (powersOfTen[maxScale + 1] as number) < maxUnits)
    maxScale += 1;
  if (Number.isNaN(toUnits(value, maxScale))) return -1;
  let scale = 0;
  while (Number.isNaN(toUnits(value, scale))) scale += 1;
  return scale;
}

export class DecimalSum {
  /** Always a safe integer. `#carry` takes over whatever would exceed that. */
  #units = 0;
  #scale = 0;
  #carry: Decimal | null = null;

  /** Returns false, and adds nothing, if the value has more than 15 digits. */
  tryAdd(value: number): boolean {
    let units = toUnits(value, this.#scale);
    if (Number.isNaN(units)) {
      const scale = findScale(value);
      if (scale < 0) return false;
      this.#flush();
      this.#scale = scale;
      units = toUnits(value, scale);
    } else if (Math.abs(this.#units + units) > Number.MAX_SAFE_INTEGER) this.#flush();
    this.#units += units;
    return true;
  }

  add(value: Decimal): void {
    this.#carry = this.#carry === null ? value : addDecimals(this.#carry, value);
  }

  #flush(): void {
    if (this.#units !== 0) this.#carry = this.total;
    this.#units = 0;
  }

  get total(): Decimal {
    const recent = { units: BigInt(this.#units), scale: this.#scale };
    return this.#carry === null ? recent : addDecimals(this.#carry, recent);
  }
}
