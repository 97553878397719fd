//! Parses listpacks, the compact encoding for small collections
//! (<https://github.com/antirez/listpack/blob/master/listpack.md>).

use std::borrow::Cow;

use super::error::{RdbError, Result};

const DAMAGED: RdbError = RdbError::Damaged("a listpack cannot be decoded");
/// The header size in bytes. The header holds the total size and the element count.
const HEADER_BYTES: usize = 6;
/// The terminator byte.
const END: u8 = 0xff;

/// A listpack element: a byte string or an integer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Element<'a> {
    Text(&'a [u8]),
    Number(i64),
}

impl<'a> Element<'a> {
    pub(super) fn text(self) -> Cow<'a, [u8]> {
        match self {
            Self::Text(text) => Cow::Borrowed(text),
            Self::Number(number) => Cow::Owned(number.to_string().into_bytes()),
        }
    }
}

/// A cursor over a listpack's remaining elements.
pub(super) struct Listpack<'a>(&'a [u8]);

impl<'a> Listpack<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Result<Self> {
        bytes.get(HEADER_BYTES..).map(Self).ok_or(DAMAGED)
    }

    /// Returns the next element; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Element<'a>>> {
        let before = self.0.len();
        let [first] = self.array()?;
        let element = match first {
            0..0x80 => Element::Number(first.into()),
            0x80..0xc0 => Element::Text(self.take((first & 0x3f).into())?),
            0xc0..0xe0 => {
                let [low] = self.array()?;
                // The shifts drop the 3-bit tag and sign-extend the 13-bit integer.
                Element::Number((i16::from_be_bytes([first, low]) << 3 >> 3).into())
            }
            0xe0..0xf0 => {
                let [low] = self.array()?;
                Element::Text(self.take(u16::from_be_bytes([first & 0x0f, low]).into())?)
            }
            0xf0 => {
                let length = u32::from_le_bytes(self.array()?);
                Element::Text(self.take(length as usize)?)
            }
            0xf1 => Element::Number(i16::from_le_bytes(self.array()?).into()),
            0xf2 => {
                let [low, middle, high] = self.array()?;
                // The shift sign-extends the 24-bit integer.
                Element::Number((i32::from_le_bytes([0, low, middle, high]) >> 8).into())
            }
            0xf3 => Element::Number(i32::from_le_bytes(self.array()?).into()),
            0xf4 => Element::Number(i64::from_le_bytes(self.array()?)),
            END => return Ok(None),
            _ => return Err(DAMAGED),
        };
        self.skip_trailer(before - self.0.len())?;
        Ok(Some(element))
    }

    /// Returns the next element, which has to be a number.
    pub(super) fn number(&mut self) -> Result<i64> {
        match self.next()? {
            Some(Element::Number(number)) => Ok(number),
            Some(Element::Text(_)) | None => Err(DAMAGED),
        }
    }

    /// Skips an element's trailer, which repeats its size in up to 5 bytes of 7 bits each.
    fn skip_trailer(&mut self, size: usize) -> Result<()> {
        let mut decoded_size = 0_u64;
        for _ in 0..5 {
            let [byte] = self.array()?;
            decoded_size = decoded_size << 7 | u64::from(byte & 0x7f);
            if decoded_size == size as u64 {
                return Ok(());
            }
        }
        Err(DAMAGED)
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        self.0.split_off(..count).ok_or(DAMAGED)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| DAMAGED)
    }
}
