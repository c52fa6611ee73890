using Microsoft.AspNetCore.Mvc;

namespace DivCo.Board;

/// <summary>The curves that a page asks for.</summary>
/// <param name="Names">The metrics. If there are none, the page gets the first ones.</param>
/// <param name="Among">The number of trials in each chart. The more there are, the fewer points each gets.</param>
internal sealed record CurveChoice([FromQuery(Name = "curve")] string[]? Names, int Among = 1);
