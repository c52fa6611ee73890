using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>The settings of a search that leave out the searched loss terms. The winner has to beat them.</summary>
public static class Baseline
{
    /// <summary>Returns true if the values that a trial has drawn turn a loss off, and none on.</summary>
    /// <remarks>A weight above 0 turns its loss on, whatever <c>diversity_loss</c> says. That field only gives one weight its default.</remarks>
    public static bool Matches(Struct parameters)
    {
        var weights = parameters.Fields.Where(field => IsWeight(field.Key)).ToDictionary();
        var hasNamedLossOff = parameters.Fields.GetValueOrDefault("diversity_loss")?.StringValue switch
        {
            null => weights.Count > 0,
            "none" => true,
            var name => Objectives.All.Any(objective =>
                objective.Name == name && weights.ContainsKey(objective.Weight)
            ),
        };
        return hasNamedLossOff && weights.Values.All(weight => weight.Equals(Value.ForNumber(0)));
    }

    private static bool IsWeight(string path) => Objectives.All.Any(objective => objective.Weight == path);
}
