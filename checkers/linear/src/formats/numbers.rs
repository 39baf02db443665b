//! Converts numbers to a canonical form, so that equal numbers become equal values.
//!
//! EDN follows Clojure's `=`: integers, ratios, floats and decimals (`M`) are different types. For example, `0x10` is
//! 16 and `1e3` is 1000.0, but 1 and 1.0 differ. JSON has one type of number, so 1 and 1.0 are equal. JSON numbers are
//! compared exactly, because a conversion to a float could make two different ids equal.
//!
//! Caveat: ratios and non-decimal integers are supported only up to 127 bits.
use super::Value;

/// Maximum number of leading or trailing zeros when a number is formatted. A number that needs more zeros is written
/// with an exponent.
const MAX_ZEROS: i64 = 20;

/// Parses an EDN token that starts with a digit, or with a sign and a digit.
pub(super) fn from_edn(token: &str) -> Option<Value> {
    let (sign, text) = split_sign(token);
    let integer = text.strip_suffix('N').unwrap_or(text);
    let in_radix = |digits: &str, radix: u32| {
        let is_valid = (2..=36).contains(&radix) && digits.starts_with(char::is_alphanumeric);
        Some(from_integer(format!(
            "{sign}{}",
            is_valid.then(|| i128::from_str_radix(digits, radix).ok())??
        )))
    };
    if is_digits(integer) {
        return match (integer.starts_with('0') && integer != "0", token.parse()) {
            (true, _) => in_radix(integer, 8),
            (false, Ok(small)) => Some(Value::Int(small)),
            (false, Err(_)) => Some(from_integer(format!("{sign}{integer}"))),
        };
    }
    if let Some(("0", digits)) = integer.split_once(['x', 'X']) {
        return in_radix(digits, 16);
    }
    if let Some((radix, digits)) = text.split_once(['r', 'R']) {
        return in_radix(digits, radix.parse().ok()?);
    }
    if let Some((top, bottom)) = text.split_once('/') {
        return from_ratio(
            sign,
            top.parse().ok()?,
            bottom.parse().ok().filter(|bottom| *bottom > 0)?,
        );
    }
    let canonical = match token.strip_suffix('M') {
        Some(decimal) => exact_decimal(decimal)? + "M",
        None => match token.parse::<f64>().ok()? {
            float if float.is_infinite() => format!("##{sign}Inf"),
            // The addition converts -0.0 to 0.0.
            float => format!("{:?}", float + 0.0),
        },
    };
    Some(Value::Number(canonical.into()))
}

/// Parses a valid JSON number. Returns `None` if its exponent has more than 32 bits.
pub(super) fn from_json(text: &str) -> Option<Value> {
    if let Ok(small) = text.parse() {
        return Some(Value::Int(small));
    }
    let exact = exact_decimal(text)?;
    Some(exact.parse().map_or_else(|_| Value::Number(exact.into()), Value::Int))
}

fn from_integer(digits: String) -> Value {
    digits
        .parse()
        .map_or_else(|_| Value::Number((digits + "N").into()), Value::Int)
}

fn from_ratio(sign: &str, top: u128, bottom: u128) -> Option<Value> {
    let mut divisor = bottom;
    let mut rest = top;
    while rest > 0 {
        (divisor, rest) = (rest, divisor % rest);
    }
    Some(match (top / divisor, bottom / divisor) {
        (top, 1) => from_integer(format!("{sign}{top}")),
        (top, bottom) => Value::Number(format!("{sign}{top}/{bottom}").into()),
    })
}

/// Returns the canonical spelling of a decimal number, without rounding.
fn exact_decimal(text: &str) -> Option<String> {
    let (sign, text) = split_sign(text);
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = Some(format!("{whole}{fraction}")).filter(|all| is_digits(all))?;
    let digits = all.trim_matches('0');
    let trailing_zeros = all.len() - all.trim_end_matches('0').len();
    // The number is `digits` times ten to the power of `exponent`.
    let exponent = i64::from(exponent.parse::<i32>().ok()?) + trailing_zeros as i64 - fraction.len() as i64;
    let point = digits.len() as i64 + exponent;
    Some(match (exponent, point) {
        _ if digits.is_empty() => "0".to_string(),
        _ if exponent > MAX_ZEROS || point < -MAX_ZEROS => format!("{sign}{digits}e{exponent}"),
        (0.., _) => format!("{sign}{digits}{}", "0".repeat(exponent as usize)),
        (_, 1..) => format!("{sign}{}.{}", &digits[..point as usize], &digits[point as usize..]),
        _ => format!("{sign}0.{}{digits}", "0".repeat(-point as usize)),
    })
}

fn split_sign(text: &str) -> (&str, &str) {
    match text.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    }
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}
