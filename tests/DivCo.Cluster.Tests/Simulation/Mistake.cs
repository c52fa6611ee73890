namespace DivCo.Cluster.Tests.Simulation;

/// <summary>Mistakes that earlier releases made, or almost made. The simulation must find each of them.</summary>
public enum Mistake
{
    None,

    /// <summary>The sweep treats a checkpoint that isn't in any record as a leftover, and deletes it.</summary>
    DeletesWhatItDoesNotKnow,

    /// <summary>A trial continues from the checkpoints in its record, and doesn't look into its folder.</summary>
    TrustsItsRecord,

    /// <summary>A trial that has begun takes devices of any hardware class.</summary>
    IgnoresTheHardwareClass,

    /// <summary>A sweep is a single record that grows with each trial until the store refuses it.</summary>
    KeepsAllTrialsInOneRecord,

    /// <summary>Reading a data set holds a process-wide lock.</summary>
    ReadsUnderOneLock,

    /// <summary>The revisions that watchers compare come from the clock of the coordinator's machine.</summary>
    CountsRevisionsByTheClock,

    /// <summary>
    /// A sweep is stored before its reminder is. The reminder restarts the sweep after a crash, so after a crash in between, nothing restarts the
    /// sweep.
    /// </summary>
    RemindsAfterItWrites,

    /// <summary>A sweep's record takes any folder with its id for its own, or does without one.</summary>
    SweepTrustsTheName,

    /// <summary>Trials and workers write into any folder with their sweep's id.</summary>
    TrialTrustsTheName,

    /// <summary>A new sweep inherits the records of the trials of an earlier sweep with its id.</summary>
    KeepsTrialsOfEarlierSweep,

    /// <summary>A restarted server offers devices that have failed their test.</summary>
    OffersFailedDevices,

    /// <summary>Nothing ends a hang.</summary>
    WaitsForHungDevices,

    /// <summary>A trial that has grown keeps its devices while another one waits.</summary>
    KeepsWhatItHasGrownTo,
}
