//! The effects that the master predicts for jobs, for a confirmation prompt.

use muster_client::{Master, answer};
use muster_core::ops::EffectKind;
use muster_proto::v1::{Operation, SubmitRequest};
use tonic::Code;

use crate::{args::OperationFlags, output::explain::effect_lines};

#[derive(Debug, Default)]
pub(super) struct Forecast {
    effects: Vec<String>,
    /// The lines that say which data the trash would keep.
    trash: Vec<String>,
    /// Also true if the master cannot tell.
    pub(super) may_destroy_data: bool,
}

impl Forecast {
    pub(super) async fn ask(master: &Master, operations: &[Operation], flags: &OperationFlags) -> Self {
        let mut forecast = Forecast::default();
        for operation in operations {
            let request = SubmitRequest {
                operation: Some(operation.clone()),
                purge: flags.purge,
                ..SubmitRequest::default()
            };
            match answer(master.operations().preview(request)).await {
                Ok(preview) => {
                    forecast.may_destroy_data |=
                        preview.kinds.iter().any(|it| it == EffectKind::DestroyData.as_str());
                    forecast.effects.extend(preview.effects);
                    forecast.trash.extend(preview.trash);
                }
                // A refusal now says nothing about a job that waits for others, or whose nodes must be asked first.
                Err(status) => {
                    let is_final = matches!(
                        status.code(),
                        Code::NotFound | Code::InvalidArgument | Code::PermissionDenied
                    );
                    forecast.may_destroy_data |= !is_final || !flags.depend.is_empty();
                }
            }
        }
        forecast
    }

    pub(super) fn added_to(&self, question: &str) -> String {
        if self.effects.is_empty() {
            return question.to_owned();
        }
        let trash = String::from_iter(self.trash.iter().map(|line| format!("note: {line}\n")));
        format!("{}{trash}Continue?", effect_lines(&format!("{question} It will:"), &self.effects))
    }
}
