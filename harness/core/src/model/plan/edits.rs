//! Changes a model. Afterwards, it equals what its released plan decodes to.
use super::{Compose, Deploy, LeaderShape, Model, Placement, Speed, Ssh, Subject};
use crate::Plan;
use crate::secrets::{masked_plan, unmasked_plan};

impl Model {
    /// Changes the fields that the model shares with the released plan.
    ///
    /// # Panics
    /// Panics if `change` alters `deploy`, `compose` or `ssh`, which have their own methods.
    pub fn edit<T>(&mut self, change: impl FnOnce(&mut Plan) -> T) -> T {
        let plan = &mut self.released;
        let (deploy, compose, ssh) = (plan.deploy.clone(), plan.compose.clone(), plan.ssh.clone());
        let has_released_workload = self.own_workload == plan.workload.into();
        let result = change(plan);
        assert!(
            plan.deploy == deploy && plan.compose == compose && plan.ssh == ssh,
            "a table of the model was changed in its released form"
        );
        if has_released_workload {
            self.own_workload = plan.workload.into();
        }
        self.derive();
        result
    }

    /// Returns a copy after [`Model::edit`].
    pub fn with(&self, change: impl FnOnce(&mut Plan)) -> Model {
        let mut copy = self.clone();
        copy.edit(change);
        copy
    }

    /// Changes the table `[deploy]`.
    pub fn edit_deploy<T>(&mut self, change: impl FnOnce(&mut Deploy) -> T) -> T {
        let result = change(&mut self.deploy);
        self.deploy.observe_job_rows();
        self.released.deploy = self.deploy.clone().encode();
        self.derive();
        result
    }

    /// Replaces the table `[deploy]`.
    pub fn set_deploy(&mut self, new: Deploy) {
        self.edit_deploy(|deploy| *deploy = new);
    }

    /// Changes the table `[compose]`.
    pub fn edit_compose(&mut self, change: impl FnOnce(&mut Compose)) {
        change(&mut self.compose);
        self.released.compose = self.compose.clone().encode();
        self.derive();
    }

    /// Changes the table `[ssh]`.
    pub fn edit_ssh(&mut self, change: impl FnOnce(&mut Ssh)) {
        change(&mut self.ssh);
        self.released.set_ssh(self.ssh.clone());
    }

    /// Sets the key `speed`.
    pub fn set_speed(&mut self, speed: Speed) {
        (self.speed, self.released) = (Some(speed), self.released.at_speed(speed, None));
    }

    /// Returns a copy in which all secrets are masked.
    pub fn masked(&self) -> Model {
        match masked_plan(&self.released) {
            masked if masked == self.released => self.clone(),
            masked => Model::of(&masked),
        }
    }

    /// Replaces each masked secret with the value of its name.
    ///
    /// # Errors
    /// See [`unmasked_plan`].
    pub fn unmask(&mut self, value_of: impl Fn(&str) -> Option<String>) -> Result<(), String> {
        if let Some(plan) = unmasked_plan(&self.released, value_of)? {
            *self = Model::decode(&plan)?;
        }
        Ok(())
    }

    fn derive(&mut self) {
        self.subject = Subject::of(&self.deploy);
        self.shape = LeaderShape::of(&self.deploy);
        self.placement = Placement::of(&self.released, &self.deploy);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Environment;
    use crate::plan::Workload;

    #[test]
    fn a_changed_model_equals_its_decoded_plan() {
        let changes: [fn(&mut Model); 10] = [
            |plan| plan.edit(|it| (it.environment, it.workload) = (Environment::Compose, Workload::Lock)),
            |plan| plan.edit_compose(|it| it.attach = Some("shop".into())),
            |plan| plan.set_speed(Speed::Fixed(5)),
            |plan| plan.edit_ssh(|it| it.inventory = Some("hosts.ini".into())),
            |plan| plan.set_deploy(serde_json::from_str(r#"{"effects":{"command":"a","columns":["job"]}}"#).unwrap()),
            |plan| plan.edit_deploy(|it| it.holders = std::num::NonZeroU32::new(2)),
            |plan| plan.edit_deploy(|it| it.candidate.env = [("PASSWORD".into(), "a".into())].into()),
            |plan| plan.edit_compose(|it| it.env = [("TOKEN".into(), "b".into())].into()),
            |plan| *plan = plan.masked(),
            |plan| plan.unmask(|name| Some(name.into())).unwrap(),
        ];
        let mut plan = Model::new("candidate", Environment::Local);
        for (number, change) in changes.into_iter().enumerate() {
            let before = plan.released().clone();
            change(&mut plan);
            assert_ne!(*plan.released(), before, "change {number}");
            assert_eq!(
                format!("{plan:?}"),
                format!("{:?}", Model::of(&plan)),
                "change {number}"
            );
        }
    }

    #[test]
    #[should_panic(expected = "changed in its released form")]
    fn a_table_cannot_change_behind_the_model() {
        Model::new("candidate", Environment::Local).edit(|plan| plan.deploy.uses_fencing_tokens = false);
    }
}
