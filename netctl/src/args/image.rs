//! Subcommands for images.

use std::path::PathBuf;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use super::{NoFilter, Verbs};

/// Subcommands for images.
#[derive(Debug, Subcommand)]
pub(crate) enum ImageVerb {
    #[command(flatten)]
    Known(Verbs<NoFilter>),
    /// Pull an image from its registry
    Pull(Transfer),
    /// Upload an image to its registry
    Push(Transfer),
    /// Add the images of an archive, as `docker save` writes it
    Load {
        /// The archive, which may be compressed [default: standard input]
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
        /// Archive to load, as an alternative to the positional argument
        #[arg(short, long, value_name = "FILE", conflicts_with = "file")]
        input: Option<PathBuf>,
    },
    /// Make an image of the files of a root directory, such as debootstrap writes
    Import {
        /// Archive with the files, which may be compressed; - for standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Name of the image
        name: Option<String>,
        /// Instruction of a Dockerfile that says how containers run: 'CMD ["nginx", "-g", "daemon off;"]'; may be repeated
        #[arg(short, long = "change", value_name = "INSTRUCTION")]
        changes: Vec<String>,
    },
    /// Write images to an archive, which Docker loads
    Save {
        /// File to write [default: standard output]
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Name, ID or ID prefix
        #[arg(required = true, value_name = "IMAGE", value_parser = NonEmptyStringValueParser::new())]
        images: Vec<String>,
    },
    /// Give an image another name
    Tag {
        /// Name, ID or ID prefix
        image: String,
        /// The new name
        name: String,
    },
    /// Remove names of images; an image goes with its last name, unless a task uses it
    Rm {
        /// Name, ID or ID prefix
        #[arg(required = true, value_name = "IMAGE", value_parser = NonEmptyStringValueParser::new())]
        images: Vec<String>,
        /// Remove an image even if a container uses it, and all names of an ID; files stay until the container is
        /// removed
        #[arg(short, long)]
        force: bool,
    },
    /// Remove files that no image needs
    Prune {
        /// Remove images that no task uses, too
        #[arg(short, long)]
        all: bool,
    },
}

/// An image and the login for its registry.
#[derive(Debug, clap::Args)]
pub(crate) struct Transfer {
    /// Image name: nginx, or example.com:5000/app:1.2
    pub(crate) name: String,
    /// User of the registry [default: that of `docker login`]
    #[arg(long, value_name = "NAME", requires = "password_file")]
    pub(crate) user: Option<String>,
    /// File with the user's password or token, - for standard input
    #[arg(long, value_name = "FILE", requires = "user")]
    pub(crate) password_file: Option<PathBuf>,
}
