//! Helpers for parsing command arguments.

/// Whether `arg` matches any of `names`, ignoring case.
pub fn is_one_of(arg: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| arg.eq_ignore_ascii_case(name.as_bytes()))
}

/// Parses an argument as an unsigned integer.
pub fn parse_number(arg: &[u8]) -> Option<u64> {
    str::from_utf8(arg).ok()?.parse().ok()
}

/// Splits `args` after `count` items of `width` arguments each. Returns `None` if there are too few arguments.
pub(super) fn split_counted<'a, T>(count: &[u8], width: usize, args: &'a [T]) -> Option<(&'a [T], &'a [T])> {
    args.split_at_checked(usize::try_from(parse_number(count)?).ok()?.checked_mul(width)?)
}
