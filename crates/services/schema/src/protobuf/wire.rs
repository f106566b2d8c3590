//! Protobuf's binary encoding: tags, varints and lengths. Descriptors, payloads and clients' metrics use it.

/// Why bytes are not Protobuf.
pub type Malformed = &'static str;

/// The deepest nesting of messages and groups in a payload. Google's libraries have the same limit.
pub(super) const DEPTH_MAX: usize = 100;

pub(super) const TOO_DEEP: Malformed = "messages are nested more than 100 levels deep";
const TRUNCATED: Malformed = "the message ends in the middle of a field";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireType {
    Varint = 0,
    Fixed64 = 1,
    Delimited = 2,
    StartGroup = 3,
    EndGroup = 4,
    Fixed32 = 5,
}

/// The value of a field, before its type is known.
#[derive(Clone, Copy, Debug)]
pub enum Raw<'a> {
    Bits(u64),
    /// What a length delimits, or the fields of a group.
    Bytes(&'a [u8]),
}

/// The bytes that are not read yet.
pub struct Reader<'a>(pub &'a [u8]);

impl WireType {
    pub fn name(self) -> &'static str {
        match self {
            WireType::Varint => "a varint",
            WireType::Fixed64 => "a 64-bit value",
            WireType::Delimited => "a length-delimited value",
            WireType::StartGroup | WireType::EndGroup => "a group",
            WireType::Fixed32 => "a 32-bit value",
        }
    }
}

impl<'a> Raw<'a> {
    pub fn bits(self) -> u64 {
        if let Raw::Bits(bits) = self { bits } else { 0 }
    }

    pub fn bytes(self) -> &'a [u8] {
        if let Raw::Bytes(bytes) = self { bytes } else { &[] }
    }
}

impl<'a> Reader<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// # Errors
    /// The tag is cut short, or has an invalid field number or wire type.
    #[inline]
    pub fn tag(&mut self) -> Result<(u32, WireType), Malformed> {
        let tag = u32::try_from(self.varint()?).map_err(|_| "a field number is too large")?;
        let wire_type = match tag & 7 {
            0 => WireType::Varint,
            1 => WireType::Fixed64,
            2 => WireType::Delimited,
            3 => WireType::StartGroup,
            4 => WireType::EndGroup,
            5 => WireType::Fixed32,
            _ => return Err("a field has an unknown wire type"),
        };
        if tag < 8 { Err("a field has the number 0") } else { Ok((tag >> 3, wire_type)) }
    }

    /// Reads the value that follows a tag.
    ///
    /// # Errors
    /// The value is cut short, or a group is malformed.
    #[inline]
    pub fn value(&mut self, number: u32, wire_type: WireType) -> Result<Raw<'a>, Malformed> {
        Ok(match wire_type {
            WireType::Varint => Raw::Bits(self.varint()?),
            WireType::Fixed64 => Raw::Bits(u64::from_le_bytes(self.array()?)),
            WireType::Fixed32 => Raw::Bits(u32::from_le_bytes(self.array()?).into()),
            WireType::Delimited => {
                let length = usize::try_from(self.varint()?).map_err(|_| TRUNCATED)?;
                Raw::Bytes(self.0.split_off(..length).ok_or(TRUNCATED)?)
            }
            WireType::StartGroup => Raw::Bytes(self.group(number, 1)?),
            WireType::EndGroup => return Err("a group ends that has not started"),
        })
    }

    /// Reads the next field, if there is one.
    ///
    /// # Errors
    /// Its tag or value is malformed.
    pub fn field(&mut self) -> Result<Option<(u32, Raw<'a>)>, Malformed> {
        if self.is_empty() {
            return Ok(None);
        }
        let (number, wire_type) = self.tag()?;
        Ok(Some((number, self.value(number, wire_type)?)))
    }

    #[inline]
    fn varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0;
        for (index, byte) in self.0.iter().take(10).enumerate() {
            value |= u64::from(byte & 0x7f) << (7 * index);
            if *byte < 0x80 {
                self.0 = &self.0[index + 1..];
                return Ok(value);
            }
        }
        Err(if self.0.len() < 10 { TRUNCATED } else { "a varint is longer than 10 bytes" })
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(*bytes)
    }

    /// Returns the fields of a group, and reads the tag that ends it.
    fn group(&mut self, number: u32, depth: usize) -> Result<&'a [u8], Malformed> {
        if depth > DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        let start = self.0;
        loop {
            let length = start.len() - self.0.len();
            match self.tag()? {
                (ended, WireType::EndGroup) if ended == number => return Ok(&start[..length]),
                (inner, WireType::StartGroup) => drop(self.group(inner, depth + 1)?),
                (inner, wire_type) => drop(self.value(inner, wire_type)?),
            }
        }
    }
}

/// Appends fields to a buffer.
pub struct Writer<'a>(pub &'a mut Vec<u8>);

impl Writer<'_> {
    pub fn tag(&mut self, number: u32, wire_type: WireType) {
        self.varint(u64::from(number) << 3 | wire_type as u64);
    }

    pub fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    /// Appends a field of type `int32`, `int64`, `bool` or an enum.
    pub fn integer(&mut self, number: u32, value: impl Into<i64>) {
        self.tag(number, WireType::Varint);
        self.varint(value.into() as u64);
    }

    pub fn fixed64(&mut self, number: u32, bits: u64) {
        self.tag(number, WireType::Fixed64);
        self.0.extend(bits.to_le_bytes());
    }

    pub fn bytes(&mut self, number: u32, bytes: impl AsRef<[u8]>) {
        self.tag(number, WireType::Delimited);
        self.varint(bytes.as_ref().len() as u64);
        self.0.extend_from_slice(bytes.as_ref());
    }

    /// Appends a length-delimited field with what `write` appends.
    pub fn nested<T>(&mut self, number: u32, write: impl FnOnce(&mut Self) -> T) -> T {
        self.tag(number, WireType::Delimited);
        let start = self.0.len();
        let result = write(self);
        let end = self.0.len();
        self.varint((end - start) as u64);
        let length_bytes = self.0.len() - end;
        self.0[start..].rotate_right(length_bytes);
        result
    }
}
