//! Lists all generated files in the repository.

use anyhow::Result;

use crate::files::{File, write_files};
use crate::{chart, interface, manifests, monitoring, reference};

/// Updates every generated file in the repository. The plain manifests are rendered last, because
/// the chart reads generated data.
pub fn update_repository() -> Result<()> {
    write_files(&crate::root(), &generated_files(manifests::IMAGE)?)?;
    write_files(&crate::root(), &chart::render::plain_manifests()?)
}

/// Returns every generated file for this operator image, with paths relative to the repository
/// root. The plain manifests are the checked-in ones, so Helm is not needed.
pub fn generated_files(image: &str) -> Result<Vec<File>> {
    let mut files = vec![
        File::new("crds/valkeyclusters.valkey.io.yaml", manifests::crd_yaml()?),
        File::new("manifests/install.yaml", manifests::install_yaml(&[], image)?),
        File::new("manifests/namespaced.yaml", manifests::namespaced_yaml(image)?),
        File::new("manifests/deletion-protection.yaml", manifests::DELETION_PROTECTION.to_owned()),
        File::new("manifests/uninstall.yaml", manifests::UNINSTALL.to_owned()),
        interface::updated_file()?,
    ];
    files.extend(monitoring::monitoring_files()?.into_iter().map(|file| file.in_folder(monitoring::FOLDER)));
    files.extend(chart::chart_files(image, None)?.into_iter().map(|file| file.in_folder(chart::FOLDER)));
    files.extend(reference::pages()?.into_iter().map(|(path, text)| File::new(path, text)));
    Ok(files)
}
