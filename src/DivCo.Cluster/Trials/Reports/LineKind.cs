namespace DivCo.Cluster.Trials;

/// <summary>The kinds of lines in metrics.jsonl.</summary>
internal enum LineKind
{
    Losses,

    /// <summary>Metrics of a checkpoint. They may come after the losses of later steps, and again when an evaluation adds to them.</summary>
    Checkpoint,

    /// <summary>Metrics of the weights before the trial's first update. It can only be the first line.</summary>
    Start,
}
