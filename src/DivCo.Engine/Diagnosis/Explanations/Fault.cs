namespace DivCo.Engine.Diagnosis;

/// <summary>The way of a NaN or an infinity through an update.</summary>
/// <param name="Target">The tensor that it has spoiled, such as "the gradient of G.0.weight" or "the buffer D.1.running_var".</param>
/// <param name="Terms">The terms of the loss that aren't finite.</param>
/// <param name="Origin">Null if it's unknown.</param>
public sealed record Fault(string Target, IReadOnlyList<string> Terms, FaultOrigin? Origin);

/// <summary>The first NaN or infinity of those that have reached a gradient or the state.</summary>
/// <param name="Event">A clause such as "aten.div made a NaN from 0 / 0".</param>
/// <param name="IsBackward">True if it was made in the backward pass.</param>
/// <param name="Places">
/// Lines that say where, such as "train.py:29, in standardise: return x / x.std()" or "in the layer G.3". For the backward pass, they name the
/// forward operator.
/// </param>
public sealed record FaultOrigin(FaultKind Kind, string Event, bool IsBackward, IReadOnlyList<string> Places);

/// <summary>The kind of a <see cref="FaultOrigin"/>, which decides the cure.</summary>
public enum FaultKind
{
    /// <summary>An operator has no finite result for its input, such as the logarithm of 0.</summary>
    Undefined,

    /// <summary>A result is too large for its type, which isn't fp16.</summary>
    Overflow,

    /// <summary>A result is too large for fp16.</summary>
    HalfOverflow,

    /// <summary>A tensor of the batch already has the value.</summary>
    Data,

    /// <summary>An earlier step has left the value: in a weight or a buffer of a built-in task, or in a gradient of a loop.</summary>
    State,

    /// <summary>A weight or a buffer has had such a value since the step was constructed.</summary>
    Initial,
}
