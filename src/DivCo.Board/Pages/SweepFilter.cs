using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Board.Pages;

/// <summary>The choices in the address of the list of sweeps.</summary>
/// <param name="Owner">Null for all owners.</param>
/// <param name="State">The name of a state. Null for all states.</param>
public sealed record SweepFilter(string? Owner, string? State)
{
    public bool Matches(Sweep sweep) =>
        (Owner is null || Owner == sweep.Status.SubmittedBy)
        && (State is null || (States.FindOfSweep(State) is { } state && sweep.Status.IsListedAs(state)));

    /// <summary>Returns the end of the address, such as ?owner=alice. Empty without choices.</summary>
    public string ToQuery()
    {
        KeyValuePair<string, string?>[] choices = [new("owner", Owner), new("state", State)];
        return QueryString.Create(choices.Where(choice => choice.Value is not null)).ToUriComponent();
    }
}
