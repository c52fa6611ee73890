namespace DivCo.Tasks.Torch;

/// <summary>The way in which an update changes a tensor that isn't a parameter.</summary>
internal enum StateUpdate
{
    /// <summary>A call returns the statistics of its batch, which are added to a moving average.</summary>
    MovingAverage,

    /// <summary>A call returns a difference, which is added to the tensor.</summary>
    Sum,
}
