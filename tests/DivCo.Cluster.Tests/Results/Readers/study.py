"""Opens a journal in Optuna and prints what it makes of the studies in it, as JSON."""

import json
import sys

import optuna

try:
    from optuna.storages.journal import JournalFileBackend as Journal
except ImportError:  # before release 4
    from optuna.storages import JournalFileStorage as Journal

storage = optuna.storages.JournalStorage(Journal(sys.argv[1]))
for name in [summary.study_name for summary in optuna.get_all_study_summaries(storage)]:
    study = optuna.load_study(study_name=name, storage=storage)
    frame = study.trials_dataframe()
    print(
        json.dumps(
            {
                "study": name,
                "direction": study.direction.name,
                "best": study.best_trial.number,
                "states": list(frame["state"]),
                "columns": list(frame.columns),
                "importance": optuna.importance.get_param_importances(
                    study, evaluator=optuna.importance.FanovaImportanceEvaluator(seed=1)
                ),
                "reported": len(study.trials[0].intermediate_values),
            }
        )
    )
