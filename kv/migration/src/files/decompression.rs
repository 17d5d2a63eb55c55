//! Decompresses files while they are read. Must never mistake a truncated file for a complete one,
//! nor stop after the first of several concatenated frames.

use std::io::{self, BufRead, Read};

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

type CompressedInput = Box<dyn BufRead>;

/// The name of a compression format, and the function that wraps an input in its decoder.
pub type Format = (&'static str, fn(CompressedInput) -> Box<dyn Read>);

/// Returns the format of a file with these first bytes, if it is compressed.
pub fn format_of(head: &[u8]) -> Option<Format> {
    Some(match head {
        [0x1f, 0x8b, ..] => ("gzip", |it| Box::new(flate2::bufread::MultiGzDecoder::new(it))),
        // `pzstd` begins with a frame that is to be skipped.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50, 0x2a, 0x4d, 0x18, ..] => {
            ("zstd", |compressed| Box::new(Zstd { compressed, frame: FrameDecoder::new() }))
        }
        [0xfd, b'7', b'z', b'X', b'Z', ..] => {
            ("xz", |it| Box::new(lzma_rust2::XzReader::new(it, true)))
        }
        [b'B', b'Z', b'h', ..] => ("bzip2", |it| Box::new(bzip2::bufread::MultiBzDecoder::new(it))),
        [0x04, 0x22, 0x4d, 0x18, ..] => {
            ("lz4", |it| Box::new(Lz4(lz4_flex::frame::FrameDecoder::new(FailAtEof(it)))))
        }
        _ => return None,
    })
}

pub fn decompressed((name, unpack): Format, compressed: CompressedInput) -> impl Read {
    Decompressed { name, content: Some(unpack(compressed)) }
}

struct Decompressed {
    name: &'static str,
    /// `None` at the end.
    content: Option<Box<dyn Read>>,
}

impl Read for Decompressed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(content) = &mut self.content else { return Ok(0) };
        match content.read(buffer) {
            Ok(count) => {
                self.content.take_if(|_| count == 0 && !buffer.is_empty());
                Ok(count)
            }
            Err(error) if error.raw_os_error().is_some() => Err(error),
            Err(error) => {
                let text = format!("it is truncated or damaged ({}: {error})", self.name);
                Err(io::Error::new(io::ErrorKind::InvalidData, text))
            }
        }
    }
}

struct Zstd {
    compressed: CompressedInput,
    frame: FrameDecoder,
}

impl Read for Zstd {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Zstd { compressed, frame } = self;
        while frame.can_collect() == 0 {
            if !frame.is_finished() {
                let one = BlockDecodingStrategy::UptoBlocks(1);
                frame.decode_blocks(&mut *compressed, one).map_err(io::Error::other)?;
                continue;
            }
            let stated = frame.get_checksum_from_data();
            if stated.is_some() && stated != frame.get_calculated_checksum() {
                return Err(io::Error::other("wrong checksum"));
            }
            if compressed.fill_buf()?.is_empty() {
                return Ok(0);
            }
            match frame.reset(&mut *compressed) {
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    io::copy(
                        &mut FailAtEof(&mut *compressed).take(length.into()),
                        &mut io::sink(),
                    )?;
                }
                begun => begun.map_err(io::Error::other)?,
            }
        }
        frame.read(buffer)
    }
}

/// A reader that returns an error instead of end of file.
struct FailAtEof<R>(R);

impl<R: Read> Read for FailAtEof<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if !buffer.is_empty() => Err(io::Error::other("unexpected end of file")),
            count => Ok(count),
        }
    }
}

/// Reads concatenated LZ4 frames. The decoder alone would report end of file after each frame.
struct Lz4(lz4_flex::frame::FrameDecoder<FailAtEof<CompressedInput>>);

impl Read for Lz4 {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.0.read(buffer)?;
            if count > 0 || buffer.is_empty() || self.0.get_mut().0.fill_buf()?.is_empty() {
                return Ok(count);
            }
        }
    }
}
