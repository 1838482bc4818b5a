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
    Pull {
        #[command(flatten)]
        image: Transfer,
        /// Platform to pull, like linux/arm64 [default: that of the node]
        #[arg(long)]
        platform: Option<String>,
    },
    /// Push an image to its registry
    Push(Transfer),
    /// Load images from a `docker save` or OCI archive
    Load {
        /// Archive to load, optionally compressed [default: standard input]
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
        /// Archive to load, as an alternative to the positional argument
        #[arg(short, long, value_name = "FILE", conflicts_with = "file")]
        input: Option<PathBuf>,
    },
    /// Create an image from a tar archive of a root file system
    Import {
        /// Tar archive to import, optionally compressed; - for standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Name of the image
        name: Option<String>,
        /// Note for the image's history
        #[arg(short, long, value_name = "TEXT")]
        message: Option<String>,
        /// Apply a Dockerfile instruction to the image: 'CMD ["nginx", "-g", "daemon off;"]'; may be repeated
        #[arg(short, long = "change", value_name = "INSTRUCTION")]
        changes: Vec<String>,
    },
    /// Save images to a tar archive for `docker load`
    Save {
        /// File to write [default: standard output]
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Name, ID or ID prefix
        #[arg(required = true, value_name = "IMAGE", value_parser = NonEmptyStringValueParser::new())]
        images: Vec<String>,
    },
    /// Tag an image
    Tag {
        /// Name, ID or ID prefix
        image: String,
        /// New name, as NAME[:TAG]
        name: String,
    },
    /// Untag images, and delete those that have no tag left and that no task uses
    Rm {
        /// Name, ID or ID prefix
        #[arg(required = true, value_name = "IMAGE", value_parser = NonEmptyStringValueParser::new())]
        images: Vec<String>,
        /// Remove an image even if a container uses it or it has several tags; its files stay until the container is
        /// removed
        #[arg(short, long)]
        force: bool,
    },
    /// Remove unused images without a tag, and layers and blobs that no image references
    Prune {
        /// Also remove images that no task uses
        #[arg(short, long)]
        all: bool,
    },
}

/// An image and the login for its registry.
#[derive(Debug, clap::Args)]
pub(crate) struct Transfer {
    /// Image name: nginx, or example.com:5000/app:1.2
    pub(crate) name: String,
    /// Registry user name [default: from `docker login`]
    #[arg(long, value_name = "NAME", requires = "password_file")]
    pub(crate) user: Option<String>,
    /// File with the registry password or token; - for standard input
    #[arg(long, value_name = "FILE", requires = "user")]
    pub(crate) password_file: Option<PathBuf>,
}
